"""On devnet, `task show` lists a task's problems, and the command in a job's notice continues from the best model."""

import json
import re
import shlex
import threading

import pytest
from click.testing import CliRunner
from mistaken_members import create, renumbered, reversing_in, train
from network_in_memory import NAMES

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.jobs.standing.participant import StandingParticipant
from fabric_fl.network.site.measurements import Measurements


@pytest.fixture
def network():
    with fl.local_network(NAMES) as started:
        yield started


def run(network, command):
    done = CliRunner().invoke(main, [*shlex.split(command)[1:], "--profile", str(network["North"].profile)])
    assert done.exit_code == 0, done.output
    return done


def printed_command(caplog):
    [command] = set(re.findall(r"`(fabric-fl task next [^`]+)`", caplog.text))
    return command


def test_the_others_continue_from_the_best_model_without_a_member_whose_labels_are_wrong(network, caplog):
    create(network, rounds=5)
    first = train(network, east=renumbered())
    best = min(first.history, key=lambda row: row["loss"])

    shown = run(network, "fabric-fl task show t").stdout
    listed = json.loads(run(network, "fabric-fl task show t --format json").stdout)["problems"]
    run(network, printed_command(caplog))

    assert "Problem: The updates of East (Org3MSP) count as harmful so far" in shown
    assert f"without East (Org3MSP):\n  {printed_command(caplog)} --profile " in shown
    assert [(each["kind"], each["members"]) for each in listed] == [("harmful", ["Org3MSP"]), ("misfit", ["Org3MSP"])]
    following = network["North"].ledger.task("t-2")
    assert (following.model.initial, following.trainers) == (best["digest"], ("Org1MSP", "Org2MSP"))
    second = train(network, "t-2")
    assert second.history[-1]["loss"] < best["loss"]
    assert second.problems == ()


def test_a_masked_task_goes_back_to_the_model_before_the_ruin_with_the_same_members(network, caplog):
    create(network, masking={"groups": 1}, guard=False)
    first = train(network, east_fit=reversing_in(4))
    assert [problem.kind for problem in first.problems] == ["diverges"]

    assert "under masks, `heaviest` does not limit that" in run(network, "fabric-fl task show t").stdout
    assert "Task t-2 continues from model 3 of t." in run(network, printed_command(caplog)).stderr

    following = network["North"].ledger.task("t-2")
    assert (following.model.initial, following.rounds, following.groups) == (
        first.history[2]["digest"],
        1,
        (("Org1MSP", "Org2MSP", "Org3MSP"),),
    )
    assert train(network, "t-2").history[-1]["loss"] < first.history[2]["loss"]


def test_a_sites_metrics_count_the_problems_of_a_task_until_it_has_ended(network):
    north, stop = network["North"], threading.Event()
    measurements = Measurements(StandingParticipant(north.profile), north.profile)
    create(network, rounds=1000)
    train(network, east=renumbered(), stop=stop, on_round=lambda round_: round_.number >= 2 and stop.set())

    measurements.count_task_problems(north.ledger)
    assert 'fabric_fl_task_problems{kind="misfit",task="t"} 1.0' in measurements.text()

    north.ledger.cancel_task("t")
    train(network, east=renumbered())
    measurements.count_task_problems(north.ledger)
    assert "fabric_fl_task_problems" not in measurements.text()
