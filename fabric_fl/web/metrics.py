"""The Prometheus endpoint: ledger height, numbers and durations of rounds, and detected problems."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client import CollectorRegistry, Metric, generate_latest
from prometheus_client.core import GaugeMetricFamily, SummaryMetricFamily
from prometheus_client.exposition import CONTENT_TYPE_LATEST
from prometheus_client.registry import Collector
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.problems import METRIC_HELP, current_by_kind
from fabric_fl.web.queries.problems import problems_of
from fabric_fl.web.rendering import AsyncLRUCache
from fabric_fl.web.state import Service
from fl_chaincode.records import Head, Round
from fl_chaincode.state import key_range


class LedgerCollector(Collector):
    """A Prometheus collector that reads the copy of the ledger at each scrape."""

    def __init__(self, service: Service) -> None:
        self._service = service

    def collect(self) -> Iterator[Metric]:
        """Yield the Prometheus metrics of one scrape: ledger height and lag, detected problems, and tasks' rounds."""
        following = self._service.following
        yield _prometheus_gauge("fabric_fl_ledger_height", "Blocks that were read.", following.height)
        yield _prometheus_gauge("fabric_fl_ledger_behind", "Blocks that are still to be read.", following.behind)
        yield _prometheus_gauge("fabric_fl_ledger_reachable", "Whether the ledger answers.", int(not following.problem))
        checks = [finding.what for finding in self._service.findings if finding.problem]
        yield _prometheus_gauge("fabric_fl_network_problems", "What `fabric-fl doctor` finds.", len(checks))
        about = "Jobs that have ended while their task runs, and tasks that cannot continue."
        yield _prometheus_gauge("fabric_fl_job_problems", about, checks.count("jobs"))
        with self._service.snapshot() as snapshot:
            yield from _round_metrics(snapshot)
            yield _task_problems(snapshot)


def metrics(service: Service) -> Route:
    """Return the route /metrics, which serves the ledger's and the tasks' statistics to Prometheus."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(LedgerCollector(service))
    remembered = AsyncLRUCache(1)

    async def endpoint(_: Request) -> Response:
        text = await remembered.get(service.changes.number, lambda: generate_latest(registry))
        return Response(text, headers={"Content-Type": CONTENT_TYPE_LATEST})

    return Route("/metrics", endpoint)


def _prometheus_gauge(name: str, about: str, value: float) -> Metric:
    return GaugeMetricFamily(name, about, value=value)


def _task_problems(snapshot: Snapshot) -> Metric:
    """Return the number of current problems of each running task, by kind."""
    problems = GaugeMetricFamily("fabric_fl_task_problems", METRIC_HELP, labels=["task", "kind"])
    for head in mirrored_ledger(snapshot).running_heads():
        for kind, count in current_by_kind(problems_of(snapshot, head.task)).items():
            problems.add_metric([head.task, kind], count)
    return problems


def _round_metrics(snapshot: Snapshot) -> Iterator[Metric]:
    """Yield Prometheus metrics for each task: committed models, rounds by status, and the duration of rounds."""
    # The ledger copy is SQLite: `record` has the contract's state as JSON by key, and `call` a row per transaction.
    models = GaugeMetricFamily("fabric_fl_models", "Models that a task has committed.", labels=["task"])
    query = "SELECT json_extract(value, '$.task'), json_extract(value, '$.j') FROM record WHERE key >= ? AND key < ?"
    for task, count in snapshot.rows(query, *key_range(Head)):
        models.add_metric([task], count)
    yield models
    about = "Rounds of a task, by status."
    rounds = GaugeMetricFamily("fabric_fl_rounds", about, labels=["task", "status"])
    query = (
        "SELECT json_extract(value, '$.task'), json_extract(value, '$.status'), count(*) FROM record"
        " WHERE key >= ? AND key < ? GROUP BY 1, 2"
    )
    for task, status, count in snapshot.rows(query, *key_range(Round)):
        rounds.add_metric([task, status], count)
    yield rounds
    seconds = SummaryMetricFamily(
        "fabric_fl_round_seconds", "From a round's first transaction to its model.", labels=["task"]
    )
    query = (
        "SELECT task, count(*), sum(lasted) FROM (SELECT task, max(time_ms) - min(time_ms) AS lasted,"
        " max(function = 'rounds:Commit') AS ended FROM call WHERE task IS NOT NULL"
        " AND function NOT IN ('rounds:Settle', 'scores:Open') GROUP BY task, round) WHERE ended GROUP BY task"
    )
    for task, count, lasted in snapshot.rows(query):
        seconds.add_metric([task], count, lasted / 1000)
    yield seconds
