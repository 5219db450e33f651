"""A masked task that trains from the same model again does not show the few records that a member has added."""

import numpy as np
import pytest
from separate_jobs import NAMES, ZEROS, averaged, change, gone_in, separate_jobs, table
from waiting import wait_for

from fabric_fl.jobs.journal import Journal
from fabric_fl.jobs.restore_mark import is_restored
from fabric_fl.reporting.nextstep import next_steps
from fabric_fl.tasks.cancel import end_task
from fabric_fl.workspace.actions import continue_task
from fl_chaincode.records import Consent


@pytest.fixture
def jobs(tmp_path):
    with separate_jobs(tmp_path, NAMES[:3]) as made:
        yield made


def with_more(jobs, added):
    return jobs.tables | {"East": table(2, 60 + added)}


def test_nine_added_records_wait_and_ten_take_part(jobs):
    monday = jobs.train("monday")

    np.testing.assert_array_equal(jobs.train("tuesday", with_more(jobs, 9)), monday)
    assert jobs.said("uses 60 of your 69 records. 9 new records wait until there are ten")
    enough = with_more(jobs, 10)
    np.testing.assert_allclose(jobs.train("friday", enough), averaged(ZEROS["w"], enough, [1, 1, 1]), atol=1e-5)


def test_an_added_record_is_found_although_the_member_names_its_count(jobs):
    for task, added in (("monday", 0), ("tuesday", 1)):
        jobs.create(task)
        assert jobs.run(task, with_more(jobs, added), East={"examples": 500}) == {}

    np.testing.assert_array_equal(jobs.weights("tuesday"), jobs.weights("monday"))


def test_a_continuation_trains_on_all_records(jobs):
    first, grown = jobs.train("first"), with_more(jobs, 3)

    np.testing.assert_allclose(jobs.train("more", grown, {"from": "first"}), averaged(first, grown, [1] * 3), atol=1e-5)


def test_a_task_that_was_cancelled_before_it_began_holds_back_no_record(jobs):
    jobs.create("cancelled")
    jobs.start("cancelled", jobs.only("East"))
    wait_for(lambda: "Org3MSP" not in jobs.ledger.status("cancelled").absent)
    jobs.stop()
    jobs.ledger.cancel_task("cancelled")
    assert end_task(jobs.ledger, "cancelled")
    grown = with_more(jobs, 3)

    np.testing.assert_allclose(jobs.train("t", grown), averaged(ZEROS["w"], grown), atol=1e-5)


def test_a_member_whose_records_cannot_be_chosen_is_asked(jobs):
    def hidden(data):
        def fit(model, _job):
            return {"w": model["w"] + change(model["w"], data)}

        return {"East": {"fit": fit, "examples": len(data[1])}}

    unread, grown = jobs.tables | {"East": object()}, table(2, 61)
    for task in ("monday", "sweep"):
        jobs.create(task)
        assert jobs.run(task, unread, **hidden(table(2))) == {}
    jobs.create("tuesday")

    ((name, error),) = jobs.run("tuesday", unread, **hidden(grown)).items()
    assert (name, error.code) == ("East", "FL-MASK-SHOWN")
    assert jobs.run("tuesday", unread, East=hidden(grown)["East"] | {"accept": "revealed-update"}) == {}
    assert [(each.task, each.participant) for each in jobs.ledger.records(Consent)] == [("tuesday", "Org3MSP")]


def test_after_a_restore_no_update_is_sent_and_the_next_task_does_not_show_a_new_record(jobs, tmp_path):
    jobs.create("t", rounds=2)
    jobs.start("t", **{name: {"fit": gone_in(2)} for name in jobs.tables})
    wait_for(lambda: not jobs.is_running())
    private, grown = tmp_path / "Org3MSP" / "private", with_more(jobs, 1)
    Journal(private, "t").mark_restored()

    jobs.start("t", grown)
    wait_for(lambda: len(jobs.ledger.status("t").submitted) == 2 and jobs.ledger.status("t").votes)
    assert "Org3MSP" not in jobs.ledger.status("t").submitted
    (step,) = next_steps(jobs.ledger, "Org3MSP", is_restored=lambda task: is_restored(private, task))
    assert (step.command, step.must) == ("fabric-fl task next t t-2", True)
    assert step.why.startswith("t has stopped: the ledger was restored")

    continue_task(jobs.creator._member, "t", "t-2")
    wait_for(lambda: not jobs.is_running())
    assert jobs.run("t-2", grown) == {}
    np.testing.assert_allclose(jobs.weights("t-2"), averaged(jobs.weights("t"), jobs.tables), atol=1e-5)


def test_a_job_that_waited_for_the_others_finds_a_task_that_has_begun_meanwhile(jobs):
    grown = with_more(jobs, 3)
    jobs.create("slow")
    jobs.start("slow", {"East": grown["East"]})
    wait_for(lambda: "Org3MSP" not in jobs.ledger.status("slow").absent)
    jobs.create("quick")
    jobs.start("quick")
    wait_for(lambda: jobs.ledger.status("quick").finished)

    jobs.start("slow", jobs.only("North", "South"))
    wait_for(lambda: jobs.errors or jobs.ledger.status("slow").finished)
    jobs.stop()

    assert {name: error.code for name, error in jobs.errors.items()} == {"East": "FL-MASK-SHOWN"}
    assert jobs.run("slow", grown) == {}  # The next job trains without the three.
    np.testing.assert_array_equal(jobs.weights("slow"), jobs.weights("quick"))
