"""The next steps that each organisation is shown, from its registration to the end of a task."""

import pytest
from contract.contract_scenario import Scenario, caller
from mirrored import RecordedLedger, copy
from specifications import specification

from fabric_fl.data import DataSpec
from fabric_fl.data.schema import Number, Schema, YesNo
from fabric_fl.ledger.display_names import all_of, called, joined, named
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.reporting.nextstep import idle_seconds, next_steps
from fabric_fl.web.queries import duties, steps

ORGANISATIONS = ("Org1MSP", "Org2MSP", "Org3MSP")
TABLE = DataSpec(Schema((Number("age", "years", 0, 0, 120), YesNo("died")), "died")).to_text()


def told(ledger, msp_id, **options):
    return [(step.who, step.what, step.must) for step in next_steps(ledger, msp_id, **options)]


def create(clients, **changes):
    return clients["Org1MSP"].create_task(specification(**{"start": "joined", "model__kind": "numpy-mlp", **changes}))


def test_registration_is_the_first_step_and_the_others_wait_for_it():
    chain = MemoryLedger(ORGANISATIONS)
    first, second = chain.client("Org1MSP"), chain.client("Org2MSP")
    assert [step.command for step in next_steps(first, "Org1MSP")] == [
        "fabric-fl consortium init",
        "fabric-fl participant register NAME",
    ]

    first.init_consortium()
    second.register("Hospital 2")

    assert [step.who for step in next_steps(first, "Org1MSP")] == [("Org1MSP",), ("Org3MSP",)]
    assert [step.who for step in next_steps(second, "Org2MSP")] == [("Org1MSP", "Org3MSP")]


def test_only_next_step_without_a_task_is_to_draft_one(clients):
    assert told(clients["Org1MSP"], "Org1MSP") == [(("Org1MSP",), "draft the first task", False)]


def test_join_step_has_a_table_command_and_names_the_missing_members(clients):
    create(clients, id="heart", data=TABLE)
    clients["Org2MSP"].join_task("heart")

    mine, others = next_steps(clients["Org1MSP"], "Org1MSP")
    assert mine.command == "fabric-fl participant run heart --data FILE.csv --holdout 0.2"
    assert (mine.who, mine.why) == (("Org1MSP",), "heart waits for Org1MSP to join.")
    assert (others.who, others.why) == (("Org3MSP",), "heart waits for Org3MSP to join.")
    assert [step.who for step in next_steps(clients["Org2MSP"], "Org2MSP")] == [("Org1MSP", "Org3MSP")]


def test_members_that_have_counted_get_a_grace_period_to_join(clients):
    create(clients, id="heart-data", model__kind="counts")
    create(clients, id="heart")
    for client in clients.values():
        client.join_task("heart-data")

    def joining(quiet_s):
        steps = next_steps(clients["Org1MSP"], "Org1MSP", quiet_s=lambda _: quiet_s)
        return [step.why for step in steps if "to join" in step.why]

    assert joining(29) == []
    assert joining(31) == ["heart waits for Org1MSP to join.", "heart waits for Org2MSP and Org3MSP to join."]


def test_running_participant_gets_no_step_to_start_it(clients):
    create(clients)
    assert told(clients["Org1MSP"], "Org1MSP", runs=lambda _: True) == [
        (("Org2MSP", "Org3MSP"), "start the participant for t1", True)
    ]


def test_due_member_is_prompted_after_the_patience_or_at_once_if_its_job_is_down(clients):
    create(clients, start=None)  # at once, with a patience of 30 s
    ledger = clients["Org1MSP"]

    assert told(ledger, "Org1MSP") == told(ledger, "Org1MSP", quiet_s=lambda _: 29) == []
    mine = (("Org1MSP",), "start the participant for t1", True)
    assert told(ledger, "Org1MSP", runs=lambda _: False) == [mine]
    assert told(ledger, "Org1MSP", quiet_s=lambda _: 31) == [
        mine,
        (("Org2MSP", "Org3MSP"), "start the participant for t1", True),
    ]


def test_withdrawn_member_is_not_awaited_and_the_creator_learns_how_to_continue(clients):
    create(clients, id="heart")
    create(clients, id="lungs", masking={"groups": 1}, scoring={"rule": "none"}, min_updates=3)
    clients["Org1MSP"].issue("grant", "Org1MSP", 900)
    for client in (clients["Org1MSP"], clients["Org2MSP"]):
        client.join_task("heart")
    clients["Org3MSP"].withdraw()

    steps = next_steps(clients["Org1MSP"], "Org1MSP")
    assert all("Org3MSP" not in step.who for step in steps)
    assert {step.what: step.command for step in steps if "has left" in step.why} == {
        "start heart without Org3MSP": "fabric-fl task start heart",
        "continue lungs without Org3MSP": "fabric-fl task next lungs lungs-2 --without Org3MSP --plain",
    }
    assert not [step for step in steps if "wait for" in step.what]


def test_member_that_declined_is_not_asked_to_join(clients):
    create(clients, id="heart")
    create(clients, id="lungs")
    clients["Org1MSP"].join_task("heart")
    clients["Org2MSP"].join_task("heart")
    clients["Org3MSP"].decline_task("heart")

    steps = next_steps(clients["Org3MSP"], "Org3MSP")
    assert [step.task for step in steps if "Org3MSP" in step.who] == ["lungs"]
    (start,) = (step for step in next_steps(clients["Org1MSP"], "Org1MSP") if step.task == "heart")
    assert (start.what, start.why) == (
        "start heart without Org3MSP",
        "heart waits for Org3MSP, which does not take part.",
    )
    clients["Org3MSP"].join_task("heart")  # it may still change its mind
    assert not [step for step in next_steps(clients["Org1MSP"], "Org1MSP") if "without" in step.what]


def test_page_duties_omit_a_declined_task(tmp_path):
    played = RecordedScenario()
    played.create(id="heart", start="joined")
    played.create(id="lungs", start="joined")
    played.call("Org3MSP", "tasks:Decline", "heart")
    with copy(played.ledger, tmp_path / "copy.sqlite").reading() as reading:
        assert [duty.task for duty in duties(reading, caller("Org3MSP"))] == ["lungs"]


def test_dismissed_member_has_no_steps_and_is_not_awaited(clients):
    create(clients, id="heart")
    for organisation in ("Org1MSP", "Org2MSP"):
        clients[organisation].join_task("heart")
        clients[organisation].vote_on_motion("out", "dismiss", "Org3MSP")

    assert next_steps(clients["Org3MSP"], "Org3MSP") == ()
    assert [step.what for step in next_steps(clients["Org1MSP"], "Org1MSP")] == ["start heart without Org3MSP"]


def test_suspended_member_is_told_who_can_reinstate_it(clients):
    for organisation in ("Org1MSP", "Org2MSP"):
        clients[organisation].vote_on_motion("stop", "suspend", "Org3MSP")

    (step,) = next_steps(clients["Org3MSP"], "Org3MSP")
    assert (step.who, step.command) == (("Org1MSP", "Org2MSP"), "fabric-fl consortium vote reinstate Org3MSP")


def test_a_member_is_not_asked_to_vote_on_its_own_removal(clients):
    clients["Org1MSP"].vote_on_motion("out", "remove", "Org3MSP")
    asked = {who: [step.what for step in next_steps(client, who)] for who, client in clients.items()}
    first = ["draft the first task"]
    assert asked == {"Org1MSP": first, "Org2MSP": ["vote to remove Org3MSP"], "Org3MSP": first}


class RecordedScenario(Scenario):
    LEDGER = RecordedLedger


def test_member_that_missed_the_last_round_is_prompted_at_once(clients):
    create(clients, start=None, min_updates=3)
    for organisation in ("Org1MSP", "Org2MSP"):
        clients[organisation].submit_update("t1", 1, "a" * 64)
    for kind in ("close", "abort"):
        for organisation in ("Org1MSP", "Org2MSP"):
            clients[organisation].vote("t1", 1, kind, 0)
    clients["Org1MSP"].abort("t1", 1)
    assert clients["Org1MSP"].round("t1", 1).missed == ("Org3MSP",)

    start = [(("Org3MSP",), "start the participant for t1", True)]
    assert told(clients["Org1MSP"], "Org1MSP", quiet_s=lambda _: 1) == start
    assert told(clients["Org3MSP"], "Org3MSP", quiet_s=lambda _: 1) == start


def test_the_sponsor_creates_the_task_once_its_data_is_counted(tmp_path):
    played = RecordedScenario()
    counting = {"model__kind": "counts", "data": TABLE, "scoring": {"rule": "none"}}
    played.create(id="heart-data", rounds=1, **counting)

    def steps_of(msp_id):
        with copy(played.ledger, tmp_path / "copy.sqlite").reading() as reading:
            return [(step.who, step.command, step.task) for step in steps(reading, caller(msp_id))]

    joins = "fabric-fl participant run heart --data FILE.csv --holdout 0.2"
    assert steps_of("Org2MSP")[0] == (("Org2MSP",), joins, "heart")
    played.play(1, "heart-data")
    for msp_id in ("Org1MSP", "Org2MSP"):
        assert (("Org1MSP",), "fabric-fl task create FILE.yaml", "heart") in steps_of(msp_id)
    played.create(id="heart", start="joined", data=TABLE)
    assert "fabric-fl task create FILE.yaml" not in [command for _, command, _ in steps_of("Org1MSP")]


@pytest.mark.parametrize(("last", "told"), [(400_000, True), (350_000, False)])
def test_the_sponsor_of_a_task_that_learns_no_more_is_told_what_the_rest_costs(tmp_path, last, told):
    played = RecordedScenario()
    played.create(rounds=20, budget=200, horizon_rounds=20)
    for number in range(1, 9):
        played.losses[number] = last if number == 8 else 360_000 if number == 3 else 400_000
        played.play(number, scores=dict.fromkeys(played.organisations, 0))
        for msp_id in played.organisations:
            played.open(msp_id, number, dict.fromkeys(played.organisations, 0))
        played.call("Org1MSP", "rounds:Settle", "t1", number)
    with copy(played.ledger, tmp_path / "copy.sqlite").reading() as reading:
        (mine,) = [step for step in steps(reading, caller("Org1MSP")) if not step.must] or [None]
        others = [step for step in steps(reading, caller("Org2MSP")) if not step.must]
    assert others == []
    assert (mine is not None) == told
    if mine is not None:
        assert (
            mine.why
            == "Its last 4 models are no better than those before, and 12 more are to come for up to 200 tokens."
        )
        assert mine.command == "fabric-fl task cancel t1"


def test_tokens_that_were_asked_for_wait_for_the_others_and_a_vote_is_a_choice(clients):
    clients["Org1MSP"].issue("grant", "Org1MSP", 900)
    clients["Org3MSP"].vote_on_motion("out", "suspend", "Org2MSP")

    agree = "agree to 900 new tokens for Org1MSP"
    assert told(clients["Org1MSP"], "Org1MSP") == [
        (("Org2MSP", "Org3MSP"), agree, True),
        (("Org1MSP",), "vote to suspend Org2MSP", False),
    ]
    assert told(clients["Org2MSP"], "Org2MSP")[0] == (("Org2MSP",), agree, False)
    assert next_steps(clients["Org2MSP"], "Org2MSP")[0].command == (
        "fabric-fl tokens issue Org1MSP 900 --request-id grant"
    )


def test_next_steps_also_work_on_the_ledger_mirror(tmp_path):
    ledger = RecordedLedger(ORGANISATIONS)
    ledger.commit(ledger.endorse(caller("Org1MSP"), "consortium:Init"))
    ledger.commit(ledger.endorse(caller("Org1MSP"), "participants:Register", '{"name":"Hospital 1"}'))

    with copy(ledger, tmp_path / "copy.sqlite").reading() as reading:
        assert [step.who for step in steps(reading, caller("Org1MSP"))] == [("Org2MSP", "Org3MSP")]


def test_idle_seconds_measures_the_time_since_the_last_update(clients):
    create(clients, start=None)
    clients["Org2MSP"].submit_update("t1", 1, "a" * 64)
    assert idle_seconds(clients["Org1MSP"], "t1") > 0


def test_named_replaces_only_marked_msp_ids_with_display_names():
    text = joined("; ", ["All wait for " + all_of(("All", "Org2MSP", "Org3MSP")), "ask " + called("Org2MSP")])
    names = {"All": "Clinic 1", "Org2MSP": "Hospital 2"}
    assert text == "All wait for All, Org2MSP and Org3MSP; ask Org2MSP"
    assert named(text, names) == (
        "All wait for Clinic 1 (All), Hospital 2 (Org2MSP) and Org3MSP; ask Hospital 2 (Org2MSP)"
    )
    assert named("Org2MSP", names, ids=False) == "Hospital 2"
    assert named("All trainers take part.", names) == "All trainers take part."
