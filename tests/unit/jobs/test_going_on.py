"""With one member gone, a masked task can be cancelled, and `todo`'s advice gives a model without its consent."""

import json
import shlex
import threading
from contextlib import nullcontext
from importlib import import_module

import numpy as np
import pytest
from click.testing import CliRunner
from separate_jobs import NAMES, fit, gone_in, separate_jobs
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.waiting import signs_of_life
from fabric_fl.jobs.watchers import wait_notices
from fabric_fl.reporting.idle_tasks import idle_task
from fabric_fl.reporting.nextstep import next_steps
from fabric_fl.workspace.actions import continue_task
from fl_chaincode.records import Consent

BUDGET = 900


def sites(count):
    return [f"Site{number}" for number in range(1, count + 1)]


def lose_the_last(jobs, **fields):
    """Train one model, and return the member whose job then ends, once all others have sent their updates."""
    jobs.create("t", **{"rounds": 3} | fields)
    *others, last = jobs.members
    jobs.start("t", **{last: {"fit": gone_in(2)}})
    wait_for(lambda: jobs.errors and len(jobs.ledger.status("t").submitted) == len(others))
    jobs.errors.clear()
    return jobs.members[last]


@pytest.fixture
def typing(tmp_path, monkeypatch):
    """Return a function that runs a printed command as the creator."""
    profile = tmp_path / "Org1MSP"
    profile.mkdir()
    organisations = {"Org1MSP": {"mspid": "Org1MSP", "peers": []}}
    connection = {"client": {"organization": "Org1MSP"}, "organizations": organisations}
    settings = {"schema": 1, "msp_id": "Org1MSP", "channel": "fl", "chaincode": "fl", "private": "private"}
    (profile / "connection.json").write_text(json.dumps(connection))
    (profile / "participant.json").write_text(json.dumps(settings | {"store": "store", "stores": {}}))

    def run(jobs, line):
        for module in ("task", "todo"):
            monkeypatch.setitem(
                vars(import_module(f"fabric_fl.cli.{module}")),
                "open_session",
                lambda _: nullcontext(jobs.creator._member),
            )
        done = CliRunner().invoke(main, shlex.split(line)[1:], env={"FABRIC_FL_PROFILE": str(profile)})
        assert done.exit_code == 0, done.output
        return done.stdout

    return run


@pytest.mark.parametrize(("count", "options"), [(3, "--plain --restart"), (4, "--restart")])
def test_the_advice_of_todo_gives_a_model_without_the_consent_of_a_member_that_is_gone(
    tmp_path, typing, count, options
):
    with separate_jobs(tmp_path, sites(count), tokens=BUDGET) as jobs:
        gone = lose_the_last(jobs, budget=BUDGET)
        gone.ledger.withdraw()
        del jobs.tables[f"Site{count}"]

        (step,) = json.loads(typing(jobs, "fabric-fl todo --json"))
        assert (step["must"], step["command"]) == (True, f"fabric-fl task next t t-2 --without {gone.msp_id} {options}")
        assert ("can read each" in step["why"]) == (count == 3)
        assert step["command"] in typing(jobs, "fabric-fl task show t")
        typing(jobs, step["command"])
        wait_for(lambda: not jobs.is_running(), 120)

        assert (jobs.ledger.head("t").status, jobs.run("t-2"), jobs.ledger.head("t-2").j) == ("cancelled", {}, 3)
        assert jobs.ledger.task("t-2").model.initial not in [model.digest for model in jobs.ledger.models("t")]
        assert list(jobs.ledger.records(Consent)) == []


def test_of_nine_members_one_group_goes_on_alone_and_the_advice_of_todo_lets_all_eight_train(tmp_path, typing):
    with separate_jobs(tmp_path, sites(9)) as jobs:
        lose_the_last(jobs, rounds=12).ledger.withdraw()
        del jobs.tables["Site9"]
        wait_for(lambda: jobs.ledger.head("t").j > 1)
        jobs.stop()

        (step,) = (each for each in json.loads(typing(jobs, "fabric-fl todo --json")) if "task next" in each["command"])
        assert (step["must"], step["command"]) == (False, "fabric-fl task next t t-2 --without Org9MSP --restart")
        typing(jobs, step["command"])
        jobs.start("t-2")

        wait_for(lambda: jobs.ledger.head("t-2").j)
        assert (len(jobs.ledger.model("t-2", 1).included), list(jobs.ledger.records(Consent))) == (8, [])


def test_of_nine_members_eight_begin_without_one_that_never_joins(tmp_path, typing):
    with separate_jobs(tmp_path, sites(9)) as jobs:
        jobs.create("t")
        jobs.members["Site9"].ledger.withdraw()
        del jobs.tables["Site9"]

        (step,) = json.loads(typing(jobs, "fabric-fl todo --json"))
        assert step["command"] == "fabric-fl task next t t-2 --without Org9MSP"
        typing(jobs, step["command"])

        assert (jobs.run("t-2"), len(jobs.ledger.model("t-2", 1).included)) == ({}, 8)


def test_todo_names_the_way_without_a_silent_member_and_blames_nobody_else(tmp_path):
    with separate_jobs(tmp_path) as jobs:
        lose_the_last(jobs)

        assert next_steps(jobs.ledger, "Org1MSP", quiet_s=lambda _: 1) == ()
        (step,) = next_steps(jobs.ledger, "Org1MSP", quiet_s=lambda _: 10)
        assert (step.must, step.command) == (False, "fabric-fl task next t t-2 --without Org4MSP --restart")
        assert step.why.startswith("t waits for Org4MSP to train. That is only needed for a member that is gone")


@pytest.mark.parametrize("guard", [True, False])
def test_a_member_that_has_not_joined_may_be_at_work_only_if_it_must_train_first(tmp_path, guard):
    with separate_jobs(tmp_path) as jobs:
        jobs.create("t", guard=guard)

        assert idle_task(jobs.ledger, jobs.ledger.status("t"), 100).is_certain is not guard
        (step,) = (each for each in next_steps(jobs.ledger, "Org1MSP") if "Org4MSP" in each.who)
        assert ("may still be at work" in step.why) is guard


def test_a_simulated_task_that_needs_no_consent_is_not_said_to_wait_for_one(tmp_path, monkeypatch):
    monkeypatch.setattr(wait_notices, "_SOON_S", 0)
    with separate_jobs(tmp_path) as jobs:
        for me in jobs.members.values():
            me.creator.is_simulated = me._member.is_simulated = True
        jobs.train("first")
        monkeypatch.setattr(wait_notices, "_CHECK_S", 0)
        jobs.train("plain", jobs.only(*NAMES[:3]), {"from": "first"}, masking=False)

        assert jobs.said("consent") == []


def test_no_restart_is_advised_for_a_task_with_equal_weights_which_cannot_have_one(tmp_path):
    with separate_jobs(tmp_path) as jobs:
        lose_the_last(jobs, max_examples=1, masking=True).ledger.withdraw()

        (step,) = next_steps(jobs.ledger, "Org1MSP")
        assert (step.command, "three new members" in step.why) == ("fabric-fl task cancel t", True)


def test_a_restart_before_the_first_model_keeps_an_array_that_the_earlier_task_has_not_trained(tmp_path):
    def model():
        return {"w": np.zeros(3), "scale": np.array([1.0, 10.0, 100.0])}

    with separate_jobs(tmp_path) as jobs:
        jobs.create("first", fl.weights_of(model()))
        options = {"model": model, "fit": lambda model, job: model | fit(model, job)}
        assert jobs.run("first", **dict.fromkeys(NAMES, options)) == {}
        jobs.create("next", {"from": "first"}, trainers=NAMES[:3], accept="revealed-update")
        continue_task(jobs.creator._member, "next", "again", restart=True)

        w, scale = jobs.creator.model("again", 0).tensors.arrays()
        assert (0 < np.abs(w).max() < 0.5, scale.tolist()) == (True, [1, 10, 100])


def test_only_the_creators_accepted_task_next_ends_the_old_task(tmp_path):
    with separate_jobs(tmp_path, tokens=BUDGET) as jobs:
        lose_the_last(jobs, budget=BUDGET)
        jobs.create("taken", {"from": "t"})
        creator = jobs.creator._member
        for name, options in (("t-2", {"without": ["West"]}), ("taken", {}), ("Not an ID", {})):
            with pytest.raises(FabricFLError):
                continue_task(creator, "t", name, **options, waits=pytest.fail)
        assert not jobs.ledger.status("t").ending

        jobs.members["West"].ledger.withdraw()  # Nobody then waits for its scores.
        continue_task(creator, "t", "t-2", without=["West"], restart=True, waits=lambda: None)
        assert (jobs.ledger.head("t").status, jobs.ledger.task("t-2").budget) == ("cancelled", 600)


@pytest.mark.parametrize("is_at_work", [False, True])
def test_a_cancelled_round_waits_only_for_a_member_at_work(tmp_path, monkeypatch, is_at_work):
    monkeypatch.setattr(signs_of_life, "INTERVAL_S", 2.0)
    is_training, release = threading.Event(), threading.Event()

    def slow(model, job):
        is_training.set()
        release.wait(6)
        return fit(model, job)

    with separate_jobs(tmp_path) as jobs:
        lose_the_last(jobs)
        if is_at_work:
            jobs.start("t", jobs.only("West"), West={"fit": slow})
            assert is_training.wait(60)
        jobs.ledger.cancel_task("t")

        wait_for(lambda: jobs.ledger.head("t").status == "cancelled", 30)
        assert jobs.ledger.head("t").j == 1 + is_at_work
