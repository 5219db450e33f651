"""Measure a site for Prometheus: its standing participant, its tasks, what `doctor` finds, its disk and its nodes."""

from __future__ import annotations

import json
import logging
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.standing.connection import open_ledger
from fabric_fl.jobs.standing.participant import StandingParticipant
from fabric_fl.ledger import FLLedger
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor import Finding, examine, examine_channel, jobs, ledger
from fabric_fl.network.fabric.engine import local_topology
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.metrics import channel_metrics
from fabric_fl.network.fabric.topology import load_topology
from fabric_fl.network.plan import load
from fabric_fl.reporting.problems import METRIC_HELP, Evidence, current_by_kind, task_problems
from hlf.profile import ConnectionProfile

logger = logging.getLogger(__name__)

_JOBS_S, _DOCTOR_S = 10.0, 60.0  # pauses between checks
_NODES = {
    "ledger_blockchain_height": "Blocks that a peer or orderer has.",
    "consensus_etcdraft_active_nodes": "Orderers that an orderer knows to be active; 0 if it has no leader.",
    "consensus_etcdraft_cluster_size": "Orderers of the channel.",
}
_HELP = {
    "fabric_fl_ledger_reachable": "Whether the ledger answers.",
    "fabric_fl_assignments_valid": "Whether the file of assignments can be read.",
    "fabric_fl_jobs_running": "Jobs that the standing participant runs.",
    "fabric_fl_tasks_not_taken": "Running tasks that name the organisation, and for which it starts no job.",
    "fabric_fl_job_problems": "Jobs that fail, cannot get on or have ended too early, and tasks that cannot continue.",
    "fabric_fl_task_problems": METRIC_HELP,
    "fabric_fl_network_problems": "What `fabric-fl doctor` finds.",
    "fabric_fl_channel_height": "The most blocks that any member's peer has.",
    "fabric_fl_disk_free_bytes": "Free space on the disk of the network, or else of the private folder.",
    **_NODES,
}


class Sample(NamedTuple):
    """One value of a gauge."""

    name: str
    value: float
    labels: Mapping[str, str] = {}


class Measurements:
    """The metrics of one site. Checks that take long run in the background, and are absent until their first result.

    Args:
        participant: The site's standing participant.
        profile: Its organisation's folder.
    """

    def __init__(self, participant: StandingParticipant, profile: Path) -> None:
        self._participant, self._profile = participant, profile
        loaded = ConnectionProfile.load(profile)
        self._home = Home.containing(loaded.folder)
        self._disk = loaded.participant.private if self._home is None else self._home.root
        self._checked: dict[str, float] = {}
        self._problems: dict[str, list[Finding]] = {}
        self._evidence: dict[str, Evidence] = {}
        self._of_tasks: list[Sample] = []

    def start(self) -> None:
        """Start the threads that repeat `doctor`'s checks, and that look for the problems of running tasks."""
        threading.Thread(target=self._follow_tasks, name="task-problems", daemon=True).start()
        for name, find, pause_s in (
            ("fabric_fl_job_problems", self._job_problems, _JOBS_S),
            ("fabric_fl_network_problems", self._network_problems, _DOCTOR_S),
        ):
            threading.Thread(target=self._repeat, args=(name, find, pause_s), name=name, daemon=True).start()

    def text(self) -> str:
        """Return all metrics in Prometheus's text format."""
        samples, lines = list(self._samples()), []
        for name, about in _HELP.items():
            if own := [sample for sample in samples if sample.name == name]:
                lines += [f"# HELP {name} {about}", f"# TYPE {name} gauge", *map(_line, own)]
        return "\n".join([*lines, ""])

    def _samples(self) -> Iterator[Sample]:
        participant = self._participant
        yield Sample("fabric_fl_ledger_reachable", participant.is_connected)
        yield Sample("fabric_fl_assignments_valid", participant.has_valid_assignments)
        yield Sample("fabric_fl_jobs_running", sum(job.is_running for job in participant.jobs))
        yield Sample("fabric_fl_tasks_not_taken", len(participant.not_taken))
        yield from (Sample(name, value) for name, value in self._checked.copy().items())
        yield from self._of_tasks
        with suppress(OSError):  # `doctor` reports a folder that is gone.
            yield Sample("fabric_fl_disk_free_bytes", shutil.disk_usage(self._disk).free)
        if self._home is not None:
            with suppress(FabricFLError, OSError):
                yield from _node_samples(self._home)

    def _repeat(self, name: str, find: Callable[[], list[Finding]], pause_s: float) -> None:
        while True:
            try:
                problems = find()
            except Exception as error:  # noqa: BLE001 -- a check that fails must raise the alarm, not silence it
                problems = [Finding(f"the site cannot be checked: {error}", "`fabric-fl doctor` says more.")]
            known = [finding for findings in self._problems.copy().values() for finding in findings]
            for finding in (finding for finding in problems if finding not in known):
                logger.warning("Problem: %s. %s", finding.problem, finding.remedy)
            self._problems[name], self._checked[name] = problems, len(problems)
            time.sleep(pause_s)

    def _follow_tasks(self) -> None:
        while True:
            try:
                with open_ledger(ConnectionProfile.load(self._profile), patience=0) as ledger:
                    self.count_task_problems(ledger.tolerant())
            except (FabricFLError, OSError):  # `fabric_fl_ledger_reachable` reports that.
                self._evidence = {}  # A restored ledger may have other tasks under the same IDs.
            time.sleep(_JOBS_S)

    def count_task_problems(self, ledger: FLLedger) -> None:
        """Read what the running tasks have added since the last call, and count their problems."""
        heads = ledger.running_heads()
        known = self._evidence
        self._evidence = {head.task: known.get(head.task) or Evidence(ledger, ledger.task(head.task)) for head in heads}
        for head in heads:
            self._evidence[head.task].catch_up(ledger, head)
        self._of_tasks = [
            Sample("fabric_fl_task_problems", count, {"kind": kind, "task": task})
            for task, evidence in self._evidence.items()
            for kind, count in current_by_kind(task_problems(evidence)).items()
        ]

    def _job_problems(self) -> list[Finding]:
        return jobs.problems_in(self._profile) if self._home is None else jobs.problems(self._home, load(self._home))

    def _network_problems(self) -> list[Finding]:
        if self._home is None:
            return [finding for check in examine_channel(self._profile) for finding in check.findings]
        if heights := ledger.heights(self._home, load(self._home)):
            self._checked["fabric_fl_channel_height"] = max(heights.values())
        return [finding for check in examine(self._home.root) for finding in check.findings]


def _node_samples(home: Home) -> Iterator[Sample]:
    """Yield the metrics of this machine's peers and orderers that the alarms need; none of a node that is down."""
    plan = load(home)
    if plan.engine != "fabric" or plan.guests:
        return
    own, channel = local_topology(plan, load_topology(plan.consortium, FabricLayout.of(home))), plan.consortium.channel
    for node in (*own.peers, *own.orderers):
        for name, value in channel_metrics(FabricLayout.of(home).node(node.name), node.operations, channel).items():
            if name in _NODES:
                yield Sample(name, value, {"channel": channel, "node": node.name})


def _line(sample: Sample) -> str:
    labels = ",".join(f"{name}={json.dumps(value)}" for name, value in sample.labels.items())
    return f"{sample.name}{f'{{{labels}}}' if labels else ''} {float(sample.value)!r}"
