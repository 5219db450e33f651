"""Where people already look: Prometheus, TFF's release managers, logs."""

import json
import logging

from contract.contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario
from mirrored import RecordedLedger
from prometheus_client.parser import text_string_to_metric_families
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.cli.support.logs import JSONFormatter
from fabric_fl.ledger import FLLedger
from fabric_fl.reporting.progress import watch_and_release
from fl_chaincode.caller import Caller
from hlf.devnet.identity import Organization


class RecordedScenario(Scenario):
    """A played task whose blocks are kept."""

    LEDGER = RecordedLedger


def finished():
    scenario = RecordedScenario()
    scenario.create(rounds=2)
    for number, loss in ((1, 500_000), (2, 250_000)):
        scenario.losses[number] = loss
        scenario.play(number, scores=dict.fromkeys((ORG1, ORG2, ORG3), 1))
        for who in (ORG1, ORG2, ORG3):
            scenario.open(who, number, dict.fromkeys((ORG1, ORG2, ORG3), 1))
        if number not in scenario.head()["unsettled"]:
            continue
        scenario.call(ORG1, "rounds:Settle", TASK, number)
    return scenario


def test_prometheus_reads_rounds_and_how_long_they_took(tmp_path):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(finished().ledger, tmp_path, organisation) as pages:
        answer = pages.get("/metrics")

    assert answer.headers["Content-Type"].startswith("text/plain")
    samples = {
        (sample.name, *sample.labels.values()): sample.value
        for family in text_string_to_metric_families(answer.text)
        for sample in family.samples
    }
    assert samples["fabric_fl_rounds", "committed", TASK] == 2
    assert "# TYPE fabric_fl_rounds gauge" in answer.text  # a round leaves a state for the next
    assert samples["fabric_fl_models", TASK] == 2
    assert samples["fabric_fl_round_seconds_count", TASK] == 2
    assert samples["fabric_fl_ledger_reachable",] == 1


class Released:
    """A release manager that keeps what it is given."""

    def __init__(self):
        self.values = {}

    async def release(self, value, key):
        assert key not in self.values
        self.values[key] = value


class NoEvents:
    """A stream of a ledger on which nothing happens any more."""

    def __iter__(self):
        return iter(())

    def close(self):
        pass


def test_each_models_metrics_are_released_once():
    ledger = FLLedger(finished().ledger.contract(Caller(ORG1)), NoEvents, patience=0)
    manager = Released()

    assert [committed.round for committed in watch_and_release(ledger, TASK, [manager])] == [1, 2]
    assert manager.values == {1: {"loss": 0.5}, 2: {"loss": 0.25}}


def test_a_log_line_says_which_task_and_round():
    record = logging.LogRecord("fabric_fl", logging.INFO, "", 0, "%s called", ("Org1MSP",), None)
    record.task, record.round = "cancer", 3

    line = json.loads(JSONFormatter().format(record))
    assert (line["message"], line["task"], line["round"], line["level"]) == ("Org1MSP called", "cancer", 3, "info")
