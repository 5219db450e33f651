"""Single faults and known combinations, in the simulation: what each costs a task with the default waits.

The limits follow from docs/reference/timeouts.md, and docs/operate/faults.md reports them.
"""

import shutil
from math import inf

import pytest
from simulator.faults import Fault
from simulator.history import History
from simulator.member import TASK, Member
from simulator.scenario import Scenario

from fabric_fl.audit.budgets import check_budgets
from fabric_fl.jobs.roles.update_file import hand_over

THREE, FIVE = ["Org1", "Org2", "Org3"], ["Org1", "Org2", "Org3", "Org4", "Org5"]
SILENCE_S, SILENCE_AGAIN_S, NO_SIGN_S = 180, 60, 300
WORK_S = 90
"""Two rounds of training and transactions, and the lateness of the simulation's timers."""
HANGS = 1
NEWEST_FOUR, ALL, OLDEST, OLDEST_FOUR = 2, 3, 6, 7
"""Which of its blobs a member loses."""


def run(*faults, members=THREE, minority=("Org3",), healing_s=2000, training_s=5, restart_s=30, excuse="", **settings):
    task = {"rounds": 2, "trainers": members, "validators": members, "budget": 600, "masking": False, **settings}
    scenario = Scenario(members, list(minority), task, training_s=training_s, healing_s=healing_s, restart_s=restart_s)
    history = History(scenario, faults=[Fault(*fault) for fault in faults]).run()
    assert not history.verdict.findings, history.report()
    assert len(history.faults.caused) == len(faults), history.report()
    assert history.verdict.excuse == excuse
    return history


def seconds(history):
    """Return when the task has ended and was settled."""
    return history.chain.ended_at


def statuses(history):
    return [round_.status for round_ in history.ledger.rounds(TASK)]


def codes(history, msp_id):
    return {notice.code for notice in history.members[msp_id].notices}


@pytest.mark.parametrize("settings", [{}, {"masking": True}, {"sending": "in two steps"}], ids=str)
def test_honest_members_that_train_for_long_get_no_warning_and_no_advice(settings):
    history = run(training_s=2500, **settings)

    assert statuses(history) == ["committed"] * 2
    assert history.ledger.model(TASK, 2).included == tuple(THREE)
    assert history.verdict.compared == 2
    for member in history.members.values():
        assert codes(history, member.id) == {"FL-NOTE-WAITING"}
        assert not any("has not advanced" in notice for notice in member.notices)


@pytest.mark.parametrize("step", ["trained", "submitted", "published", "aggregated", "scored", "attested"])
@pytest.mark.parametrize("kind", ["killed", "power cut"])
def test_a_restart_costs_only_its_own_time(kind, step):
    history = run((f"Org3/1/{step}/1", kind, 20))

    assert statuses(history) == ["committed"] * 2
    assert seconds(history) < 20 + WORK_S


@pytest.mark.parametrize(
    ("kind", "variant"),
    [
        ("switched off", HANGS),
        ("frozen", 0),
        ("full disk", 0),
        ("peer down", 0),
        ("peer behind", 0),
        ("cannot read", 0),
        ("cannot read", HANGS),
        ("store unreachable", HANGS),
        ("crashes at start", 0),
    ],
)
def test_a_member_with_a_lasting_fault_costs_each_wait_at_most_five_minutes(kind, variant):
    killed = [("Org3/1/journaled/1", "killed", 1)] * (kind == "crashes at start")

    history = run(("Org3/1/trained/1", kind, inf, variant), *killed, healing_s=10, training_s=20)

    assert statuses(history) == ["committed"] * 2
    assert seconds(history) < 2 * NO_SIGN_S + 4 * SILENCE_AGAIN_S + 2 * WORK_S


@pytest.mark.parametrize("variant", [0, 1], ids=["with an exception", "killed"])
@pytest.mark.parametrize("work", ["training", "aggregation", "scoring"])
def test_a_member_that_crashes_in_a_loop_is_given_up_after_three_attempts(work, variant):
    training_s, restart_s = 400, 30

    history = run(("Org3/1/joined/1", f"crashes in {work}", inf, variant), healing_s=10, training_s=training_s)

    attempts_s, rounds_s = 3 * (1.2 * training_s + restart_s), 2 * 1.5 * training_s
    assert seconds(history) < attempts_s + rounds_s + 2 * SILENCE_S + WORK_S
    assert "FL-WARN-FAILING-JOB" in codes(history, "Org3")


def test_crashes_while_a_validator_checks_for_divergence_count_too():
    history = run(("Org3/1/joined/1", "crashes in scoring", inf), healing_s=10, training_s=100, restart_s=3, worst=10)

    assert "FL-WARN-FAILING-JOB" in codes(history, "Org3")


def test_a_job_that_is_stopped_in_order_again_and_again_is_waited_for():
    stops = [(f"Org3/1/training/{count}", "stopped", 20) for count in range(1, 6)]

    history = run(*stops, training_s=400, healing_s=9000)

    assert history.ledger.model(TASK, 1).included == tuple(THREE)
    assert "FL-WARN-FAILING-JOB" not in codes(history, "Org3")


def test_a_member_is_waited_for_again_once_its_training_has_succeeded():
    history = run(("Org3/1/joined/1", "crashes in training", 2100), training_s=400, healing_s=9000, rounds=6)

    assert history.ledger.model(TASK, 1).included == ("Org1", "Org2")
    assert history.ledger.model(TASK, 6).included == tuple(THREE)


LATE_UPDATE = ("Org3/1/submitted/1", "killed", 350)


def test_restarts_between_attestation_and_commit_end_in_the_attested_model():
    history = run(LATE_UPDATE, ("Org1/1/attested/1", "killed", 200), ("Org2/1/attested/1", "killed", 200))

    assert statuses(history) == ["committed"] * 2
    assert history.ledger.model(TASK, 1).included == ("Org1", "Org2")
    assert seconds(history) < NO_SIGN_S + 200 + WORK_S


def test_a_validator_that_returns_commits_the_result_of_a_quorum_that_is_away():
    history = run(LATE_UPDATE, ("Org1/1/attested/1", "killed", 900), ("Org2/1/attested/1", "killed", 900))

    (commit,) = (line.split() for line in history.lines if line.endswith("rounds:Commit 1"))
    assert commit[1] == "Org3"
    assert history.ledger.model(TASK, 1).included == ("Org1", "Org2")


def test_a_restarted_validator_keeps_the_model_that_it_has_attested_although_a_late_update_has_come():
    history = run(LATE_UPDATE, ("Org1/1/attested/1", "killed", 170), ("Org2/1/scored/1", "frozen", 200))

    assert history.ledger.model(TASK, 1).included == ("Org1", "Org2")
    assert history.faults.seen["Org1/1/aggregated"] == 2  # once in each of its jobs


def test_a_validator_that_lacks_some_of_a_quorums_updates_attests_no_other_sum():
    away = [(f"{member}/1/attested/1", "switched off", 900) for member in ("Org1", "Org2")]

    history = run(("Org3/1/published/1", "killed", 100), *away, min_updates=1)

    assert {each.attestation.included for each in history.ledger.attestations(TASK, 1)} == {tuple(THREE)}


def test_a_validator_that_has_missed_the_second_attempt_attests_it_late():
    history = run(
        LATE_UPDATE,
        ("Org2/1/scored/1", "killed", 500),
        ("Org1/1/attested/1", "killed", 250),
        ("Org1/1/voted to close/1", "killed", 100),
    )

    assert history.ledger.model(TASK, 1).attested_by == ("Org2", "Org3")
    assert [each.attestation.attempt for each in history.ledger.attestations(TASK, 1)] == [2, 2, 2]


def test_an_attestation_that_arrives_after_a_restart_loses_no_model_and_holds_up_no_payment():
    history = run(
        ("Org3/1/submitted/1", "killed", 215),
        ("Org1/1/sending attestations:Submit/1", "dies sending", 70),
        ("Org2/2/committed/1", "switched off", inf),
        minority=["Org2"],
        healing_s=400,
    )

    assert statuses(history) == ["committed"] * 2


def test_scores_that_were_made_again_while_an_attestation_was_under_way_count_as_lost():
    history = run(("Org1/1/sending attestations:Submit/1", "restored", 1, 3))

    assert "Org1" not in history.ledger.find_settlement(TASK, 1).scorers
    assert seconds(history) < WORK_S


def test_an_attester_computes_a_lost_model_again():
    """Org3 only trains, so it cannot compute the model itself."""
    history = run(
        ("Org1/2/published/1", "lost blobs", 0),
        ("Org2/2/published/1", "lost blobs", 0),
        ("Org4/2/published/1", "switched off", inf),
        members=[*THREE, "Org4"],
        minority=["Org4"],
        validators=["Org1", "Org2", "Org4"],
        healing_s=50,
    )

    assert statuses(history) == ["committed"] * 2


def test_lost_scores_do_not_keep_a_task_from_stopping_early():
    stop = {"metric": "loss", "patience": 2, "min_delta": 0.9}

    history = run(("Org3/1/attested/1", "restored", 5, 3), rounds=14, stop=stop)

    assert history.ledger.head(TASK).j <= 6
    assert seconds(history) < WORK_S


def test_votes_that_are_split_between_closing_and_aborting_end_in_an_abort():
    """Org1 attests alone. Org2 cannot fetch enough updates, and Org3 is away."""
    history = run(
        ("Org3/1/published/1", "switched off", inf),
        ("Org1/1/attested/1", "lost blobs", 0, NEWEST_FOUR),
        ("Org2/1/published/1", "killed", 400),
        healing_s=500,
    )

    assert statuses(history) == ["aborted", "committed", "committed"]


def test_a_validator_that_cannot_fetch_a_past_round_holds_up_its_payment_for_a_minute():
    losses = [(f"{member}/2/published/1", "lost blobs", 0, OLDEST_FOUR) for member in ("Org1", "Org2")]

    history = run(("Org3/1/published/1", "killed", 70), *losses, training_s=20, rounds=12)

    assert history.chain.settled_at[1] < 70 + 60 + WORK_S


def test_a_validator_that_lacks_a_past_model_takes_part_in_later_rounds():
    losses = [(f"{member}/2/published/1", "lost blobs", 0, OLDEST) for member in ("Org1", "Org2")]

    history = run(("Org3/1/published/1", "power cut", 30), *losses)

    assert history.ledger.model(TASK, 2).included == tuple(THREE)


def test_nobody_waits_for_the_scores_of_a_validator_that_was_outvoted():
    faults = [("Org4/1/trained/1", "store unreachable", 500), ("Org5/1/published/1", "switched off", inf)]

    history = run(*faults, members=FIVE, minority=["Org5"], healing_s=360, training_s=100, rounds=6)

    assert "Org4" not in history.ledger.model(TASK, 1).included
    assert history.chain.settled_at[1] < 2 * NO_SIGN_S + 3 * 100


def test_nobody_waits_for_an_outvoted_validator_that_stays_away():
    faults = [(f"{member}/1/published/1", "killed", 400) for member in ("Org1", "Org2", "Org5")]
    faults += [LATE_UPDATE, ("Org4/1/attested/1", "killed", inf)]

    history = run(*faults, members=FIVE, minority=["Org4"], rounds=1)

    assert history.ledger.model(TASK, 1).included == tuple(FIVE)
    assert seconds(history) < 400 + WORK_S


def test_a_job_that_is_started_again_and_again_without_working_is_not_waited_for():
    faults = [("Org3/1/joined/1", "crashes at start", inf), ("Org3/1/submitted/1", "peer behind", inf)]

    history = run(*faults, ("Org3/1/published/1", "killed", 1), healing_s=100)

    assert seconds(history) < 2 * NO_SIGN_S + 4 * SILENCE_AGAIN_S


def test_a_job_that_keeps_failing_to_fetch_the_model_is_not_waited_for():
    """Each of its steps fails only after the timeouts of six stores."""
    members = [*FIVE, "Org6", "Org7"]

    history = run(("Org7/1/published/1", "cannot read", inf, HANGS), members=members, minority=["Org7"], healing_s=10)

    assert seconds(history) < 2 * NO_SIGN_S + 4 * SILENCE_AGAIN_S


def test_a_task_whose_model_is_lost_everywhere_can_be_cancelled():
    losses = [(f"{member}/1/submitted/1", "lost blobs", 0, ALL) for member in THREE]

    history = run(*losses, healing_s=10, excuse="the newest model is lost")

    assert history.ledger.head(TASK).status == "cancelled"


@pytest.mark.parametrize("step", ["aggregated", "published"])
def test_a_blob_that_vanishes_during_a_round_ends_no_job_with_a_bare_exception(step):
    history = run((f"Org3/1/{step}/1", "lost blobs", 0, ALL))

    assert history.ledger.head(TASK).j == 2


def test_a_full_disk_ends_a_masked_job_with_an_explanation():
    history = run(("Org3/1/aggregated/1", "full disk", 100), masking=True)

    assert any("Org3 fails: FL-JOURNAL" in line for line in history.lines)


@pytest.mark.parametrize(
    ("fault", "said"),
    [
        (("Org3/2/trained/1", "killed", inf), "It waits for Org3 to train. Check the job at Org3"),
        (("Org3/2/attested/1", "killed", inf), "It waits for Org3 to publish scores. Check the job at Org3"),
    ],
)
def test_after_a_minute_each_job_says_whom_the_task_waits_for_and_what_would_help(fault, said):
    history = run(fault, healing_s=10)

    for member in "Org1", "Org2":
        assert any(said in notice for notice in history.members[member].notices)


def test_a_job_says_once_that_it_waits_for_the_file_of_a_member_that_is_switched_off():
    history = run(("Org3/1/submitted/1", "switched off", inf, HANGS), rounds=1)

    said = [notice for notice in history.members["Org1"].notices if notice.startswith("t waits for")]
    assert said.count("t waits for Org3 to publish the update") == 1


def history_of(*faults, members=THREE, minority=(), task=(), **surroundings):
    settings = {"rounds": 2, "trainers": members, "validators": members, "budget": 600, "masking": False, **dict(task)}
    scenario = Scenario(members, list(minority), settings, **{"healing_s": 100} | surroundings)
    return History(scenario, faults=[Fault(*fault) for fault in faults]).run()


NOISE = {"purpose": "p", "privacy": {"epsilon": 3}}
RESTART = ("Org2/1/attested/1", "killed", 5)
TWO_JOBS = {"task": NOISE | {"sending": "in two steps", "start": "at once"}, "epsilon": 30}


@pytest.mark.parametrize("trouble", [{"lifetime_s": 150}, {"outage_every_s": 170}], ids=str)
def test_a_wait_ends_although_restarts_or_outages_come_more_often_than_it_lasts(trouble):
    history = history_of(("Org3/1/trained/1", "switched off", inf), minority=["Org3"], **trouble)

    assert not history.verdict.findings, history.report()
    assert history.ledger.model(TASK, 2).included == ("Org1", "Org2")
    assert seconds(history) < 4 * NO_SIGN_S


class Restarted(History):
    """Org3 trains for 75 minutes. All jobs restart together at the times in `restarts`."""

    restarts = ()

    def _create_task(self):
        super()._create_task()
        for member, training_s in zip(self.members.values(), (60, 60, 4500), strict=True):
            member._seconds = training_s
            for moment in self.restarts:
                self.clock.spawn(member.stop, after=moment)


@pytest.mark.parametrize("deadline", [{}, {"patience_s": 4800}], ids=str)
@pytest.mark.parametrize(("restarts", "is_included"), [([3600], True), (range(3600, 50_000, 3600), False)])
def test_a_member_that_restarts_too_gets_the_whole_wait_again_but_not_for_ever(deadline, restarts, is_included):
    task = {"rounds": 1, "trainers": THREE, "validators": THREE, "masking": False, **deadline}
    history = Restarted(Scenario(THREE, ["Org3"], task, training_s=4500), faults=[])
    history.restarts = restarts

    assert ("Org3" in history.run().ledger.model(TASK, 1).included) == is_included


def test_a_second_job_sends_no_noise_that_nobody_pays_for_and_both_jobs_warn():
    history = history_of(("Org2/1/training/1", "second job", 400), training_s=40, **TWO_JOBS)

    assert not history.verdict.findings, history.report()
    assert sum("says: Another job of your organisation" in line for line in history.lines) == 2


def test_a_slower_second_job_pays_for_its_own_noise_if_the_first_jobs_update_is_lost(monkeypatch):
    start = Member.__init__

    def start_slower(member, *arguments, **options):
        start(member, *arguments, **options)
        member._seconds = 150 if member.is_second else member._seconds

    monkeypatch.setattr(Member, "__init__", start_slower)
    faults = ("Org2/1/training/1", "second job", 3000), ("Org2/1/published/1", "switched off", inf)
    task = TWO_JOBS["task"] | {"min_updates": 3, "patience_s": 60}

    history = history_of(*faults, task=task, epsilon=30, training_s=20, healing_s=2000)

    assert not history.verdict.findings, history.report()
    assert any("Org2 privacy:PayAgain" in line for line in history.lines)


@pytest.mark.parametrize("deadline", [{}, {"patience_s": 120}], ids=str)
def test_a_second_job_without_the_key_does_not_make_its_group_sit_out(deadline):
    six = [*FIVE, "Org6"]
    history = history_of(
        ("Org6/1/joined/1", "second job", 400), members=six, task={"masking": {"groups": 2}} | deadline, training_s=40
    )

    assert not history.verdict.findings, history.report()
    assert [history.ledger.model(TASK, j).included for j in (1, 2)] == [tuple(six)] * 2


def test_both_jobs_warn_if_the_second_has_the_key_too_in_a_task_with_a_deadline(monkeypatch):
    start = Member.__init__

    def start_from_copy(member, history, msp_id, *arguments):
        start(member, history, msp_id, *arguments)
        if member.is_second:
            shutil.copytree(history.members[msp_id].private, member.private, dirs_exist_ok=True)

    monkeypatch.setattr(Member, "__init__", start_from_copy)
    task = {"masking": {"groups": 1}, "patience_s": 120}

    history = history_of(("Org3/2/training/1", "second job", 400, 1), task=task, training_s=300)

    assert sum("says: Another job of your organisation" in line for line in history.lines) == 2


def test_a_job_answers_each_second_job_in_a_masked_task_with_a_deadline():
    six = [*FIVE, "Org6"]
    faults = ("Org6/1/joined/1", "second job", 30), ("Org6/1/attested/1", "second job", 400)
    task = {"masking": {"groups": 2}, "patience_s": 120}

    history = history_of(*faults, members=six, task=task, training_s=40, healing_s=2000)

    assert len(history.faults.caused) == 2
    assert [history.ledger.model(TASK, j).included for j in (1, 2)] == [tuple(six)] * 2


def test_a_task_ends_if_a_member_cannot_pay_for_a_lost_update_again():
    history = history_of(("Org3/2/submitted/1", "restored", 5, 3), task=NOISE | {"min_updates": 3}, epsilon=3)

    assert not history.verdict.findings, history.report()
    assert (history.ledger.head(TASK).stopped, history.ledger.head(TASK).j, history.verdict.excuse) == (
        "privacy",
        1,
        "",
    )
    assert "FL-WARN-NO-BUDGET" in codes(history, "Org3")
    assert not list(check_budgets(history.ledger, history.ledger.task(TASK)))


def test_trainers_that_wait_for_the_creators_decision_on_the_noise_say_so():
    away = ("Org1/3/training/1", "switched off", inf)
    history = history_of(away, minority=["Org1"], task=NOISE | {"rounds": 4, "privacy": {"epsilon": 0.1}}, epsilon=3)

    assert not history.verdict.findings, history.report()
    assert history.verdict.excuse == "trainers wait for the creator's decision on the noise"
    assert any("has not advanced" in each and "simplest guess" in each for each in history.members["Org2"].notices)


@pytest.mark.parametrize("fault", ["switched off", "suspended"])
def test_survival_curves_are_computed_although_a_member_is_away_between_them_and_their_regression(fault):
    scenario = Scenario(THREE, [], {"trainers": THREE}, training_s=0.1, healing_s=900, is_question=True)
    steps = History(scenario, faults=[]).run()
    last = sum(steps.ledger.head(task).round for task in steps.tasks[:-1])

    history = History(scenario, faults=[Fault(f"Org3/{last}/attested/1", fault, inf)]).run()

    assert not history.verdict.findings, history.report()
    assert (len(history.faults.caused), history.verdict.compared, history.verdict.excuse) == (1, 1, "")
    assert history.ledger.head("t-curves").j


@pytest.mark.parametrize("stalled", [["Org3"], ["Org2", "Org3"]])
def test_punctual_members_wait_for_those_that_stall_after_joining_the_survival_curves(stalled):
    scenario = Scenario(THREE, [], {"trainers": THREE}, training_s=0.1, healing_s=900, is_question=True)
    steps = History(scenario, faults=[]).run()
    first = sum(steps.ledger.head(task).round for task in steps.tasks[:-1]) + 1

    history = History(scenario, faults=[Fault(f"{each}/{first}/trained/1", "frozen", inf) for each in stalled]).run()

    assert not history.verdict.findings, history.report()
    assert len(history.faults.caused) == len(stalled)
    assert history.ledger.head("t-curves").j
    assert "FL-WARN-STUCK" not in codes(history, "Org1")


def test_a_payment_does_not_wait_for_the_scores_of_a_suspended_validator():
    history = run(("Org3/1/attested/1", "suspended", inf), rounds=1)

    assert seconds(history) < 25


def delete_all_keys(_ledger, private):
    for file in private.glob("*/masking.json"):
        file.unlink()


def hand_over_any_file(context, number, _digest):
    return hand_over(context, number, context.journal.update(number).digest)


@pytest.mark.parametrize(
    ("name", "planted", "fault", "fields", "finding"),
    [
        ("workflow.forget_ended_keys", delete_all_keys, RESTART, {"task": {"masking": True}}, "no progress"),
        ("roles.settler.SettlerRole._unrevealed_scores", lambda *_: None, RESTART, {}, "healthy scores do not count"),
        (
            "waiting.patience.Patience._has_run_out",
            lambda *_: True,
            RESTART,
            {"training_s": 40},
            "a healthy member is left out",
        ),
        (
            "roles.plain_trainer.hand_over",
            hand_over_any_file,
            ("Org2/1/training/1", "second job", 400),
            TWO_JOBS | {"training_s": 0.1, "block_s": 2},
            "epsilon is too low",
        ),
        (
            "waiting.stored_waits.StoredWaits.save",
            lambda *_: None,
            ("Org3/1/trained/1", "switched off", inf),
            {"minority": ["Org3"], "lifetime_s": 150},
            "no progress",
        ),
    ],
)
def test_the_verdict_finds_a_planted_fault(monkeypatch, name, planted, fault, fields, finding):
    assert not history_of(fault, **fields).verdict.findings
    monkeypatch.setattr(f"fabric_fl.jobs.{name}", planted)

    assert finding in history_of(fault, **fields).verdict.findings
