"""Only the member whose update a task could reveal decides, and the ledger records that."""

import numpy as np
import pytest
from separate_jobs import NAMES, averaged, separate_jobs, table
from waiting import wait_for

from fabric_fl.disclosure.sums.differencing import ExposureError
from fl_chaincode.records import Consent, Masking

THREE, WEST = NAMES[:3], "Org4MSP"
ACCEPTS = {"accept": "revealed-update"}


@pytest.fixture
def jobs(tmp_path):
    with separate_jobs(tmp_path) as made:
        yield made


def consents(jobs):
    return [(each.task, each.participant, each.scope) for each in jobs.ledger.records(Consent)]


def weights(jobs, task):
    return [record.num_examples for record in jobs.ledger.records(Masking, {"task": task})]


def sized(*counts):
    return {name: table(seed, count) for seed, (name, count) in enumerate(zip(NAMES, counts, strict=False))}


def test_after_a_smoke_test_members_count_by_their_records_and_nobody_is_asked(jobs, caplog):
    jobs.train("smoke", sized(20, 20, 20, 20))
    real = sized(600, 250, 150, 70)

    np.testing.assert_allclose(jobs.train("real", real), averaged(np.zeros(3), real), atol=1e-4)
    assert (consents(jobs), "FL-WARN" in caplog.text) == ([], False)


def test_a_weight_is_kept_within_a_factor_of_two_and_beyond_it_only_its_member_is_asked(jobs):
    jobs.train("a")
    jobs.train("b", sized(120, 30, 60, 75), {"from": "a"})
    assert weights(jobs, "b") == [60] * 4

    grown = sized(120, 30, 60, 121)
    jobs.create("c", {"from": "b"})
    ((name, error),) = jobs.run("c", grown).items()
    assert (name, weights(jobs, "c")) == ("West", [60, 60, 60, 121])
    assert error.message.startswith("everybody could work out the update of West (Org4MSP) from the sums of c and")
    assert jobs.ledger.status("c").submitted == ()

    assert jobs.run("c", grown, West=ACCEPTS) == {}
    assert consents(jobs) == [("c", WEST, "task")]


def test_a_newcomer_is_invited_without_a_flag_and_is_asked_once_for_the_same_sums(jobs):
    jobs.train("first", jobs.only(*THREE))
    jobs.create("next", {"from": "first"}, trainers=NAMES)
    assert jobs.said("So next sends nothing without the consent of West (Org4MSP).")

    jobs.start("next", North=ACCEPTS, South=ACCEPTS, East=ACCEPTS)
    wait_for(lambda: jobs.errors and len(jobs.said("West (Org4MSP), and waits for their consent")) == 3)
    assert (list(jobs.errors), jobs.ledger.status("next").submitted) == (["West"], ())

    assert jobs.run("next", jobs.only("West"), West=ACCEPTS) == {}
    jobs.train("third", model={"from": "next"})
    assert consents(jobs) == [("next", WEST, "task")]


@pytest.mark.parametrize("masking", [True, False])
def test_the_others_cannot_agree_for_a_member_that_is_left_out_but_it_can(jobs, masking):
    jobs.train("first")
    three = {"trainers": THREE, "validators": THREE, "masking": masking}
    with pytest.raises(ExposureError, match=r"the update of West \(Org4MSP\)") as refused:
        jobs.create("next", {"from": "first"}, **three)
    assert "`fabric-fl task consent first --after-leaving`" in refused.value.remedy

    jobs.create("next", {"from": "first"}, **three, **ACCEPTS)
    errors = jobs.run("next", jobs.only(*THREE), **dict.fromkeys(THREE, ACCEPTS))
    assert all("Only West (Org4MSP) can agree" in error.remedy for error in errors.values())
    assert (bool(errors), jobs.ledger.status("next").submitted) == (True, ())

    jobs.members["West"].ledger.consent("next")
    assert jobs.run("next", jobs.only(*THREE)) == {}


def test_a_member_that_has_agreed_in_advance_can_be_left_out_after_it_has_withdrawn(jobs):
    first = jobs.train("first")
    jobs.members["West"].ledger.consent("first", after_leaving=True)
    jobs.members["West"].ledger.withdraw()

    three = jobs.only(*THREE)
    np.testing.assert_allclose(jobs.train("next", three, {"from": "first"}), averaged(first, three), atol=1e-4)


def test_a_consent_for_leaving_does_not_cover_a_task_in_which_the_member_trains(jobs):
    jobs.train("first")
    jobs.members["West"].ledger.consent("first", after_leaving=True)
    jobs.create("next", {"from": "first"})

    assert list(jobs.run("next", sized(60, 60, 60, 200))) == ["West"]


def test_a_plain_task_without_joins_waits_for_a_trainer_whose_update_the_others_would_reveal(jobs):
    jobs.train("first")
    jobs.create("plain", {"from": "first"}, masking=False, start="at once", min_updates=3)
    jobs.start("plain", jobs.only(*THREE))
    wait_for(lambda: jobs.said("and waits for their consent"))
    assert len(jobs.ledger.status("plain").submitted) <= 1  # With two, the third could read the fourth.

    assert jobs.run("plain", jobs.only("West")) == {}


def test_members_that_have_shown_their_updates_in_a_plain_task_are_not_asked_in_a_masked_one(jobs):
    jobs.train("plain", jobs.only(*THREE), masking=False)
    jobs.create("masked", {"from": "plain"}, masking=True, trainers=NAMES)

    assert list(jobs.run("masked")) == ["West"]
    assert jobs.run("masked", West=ACCEPTS) == {}
    assert consents(jobs) == [("masked", WEST, "task")]


def test_counts_above_a_million_are_cut_only_if_the_creator_asks_for_that(jobs):
    counts = dict(zip(NAMES, (900_000_000, 3_000_000, 1_500_000, 400_000_000), strict=True))
    jobs.create("whole", trainers=THREE)
    jobs.create("more", {"from": "whole"}, trainers=NAMES)
    assert jobs.run("more", **{name: {"examples": count} for name, count in counts.items()}) == {}

    expected = averaged(np.zeros(3), jobs.tables, list(counts.values()))
    np.testing.assert_allclose(jobs.weights("more"), expected, atol=1e-4)
    earlier = jobs.create("stored", max_examples=1_000_000)
    assert jobs.create("stored") == earlier
