"""A contract of a later version may add fields to its records: pages show the others as before."""

import contextlib
import dataclasses
import json
import sqlite3

import pytest
from contract.contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario, caller
from mirrored import RecordedLedger, copy
from specifications import specification

from fabric_fl.ledger.mirror.contract import mirrored_ledger
from fabric_fl.reporting.history import history_row
from fabric_fl.web import queries
from fabric_fl.web.task_form import dry_run
from fl_chaincode.records import Task

NEW = "later"


class RecordedScenario(Scenario):
    """A played task whose blocks are kept."""

    LEDGER = RecordedLedger


@pytest.fixture(scope="module")
def ledger():
    scenario = RecordedScenario()
    scenario.call(ORG2, "prices:Publish", {"request_id": "first", "services": {"gpu-hour": 3}})
    scenario.call(ORG2, "tokens:Issue", {"request_id": "more", "to": ORG2, "amount": 5})
    scenario.create(budget=300, rounds=3)
    scenario.declare(ORG1)
    scenario.call(ORG1, "participants:Update", {"contact": "ward 7"})
    scores = {ORG1: 5, ORG2: 3, ORG3: -2}
    scenario.play(1, scores=scores)
    for who in scores:
        scenario.open(who, 1, scores)
    scenario.call(ORG1, "rounds:Settle", TASK, 1)
    scenario.play(2)
    scenario.submit(ORG1, 3)
    scenario.suspend(ORG3)
    return scenario.ledger


def newer(mirror):
    """Return a copy after every record in it has got a field more."""
    with contextlib.closing(sqlite3.connect(mirror.path)) as connection, connection:
        for key, value in connection.execute("SELECT key, value FROM record").fetchall():
            record = json.loads(value)
            for part in (record, *(record[name] for name in Task.NESTED if isinstance(record.get(name), dict))):
                part[NEW] = ["new"]
            stored = json.dumps(record, separators=(",", ":")).encode()  # The contract writes no spaces.
            connection.execute("UPDATE record SET value = ? WHERE key = ?", (stored, key))
    return mirror


def plain(answer):
    """Return an answer as dictionaries and lists, without the new field."""
    if dataclasses.is_dataclass(answer):
        return plain(dataclasses.asdict(answer))
    if isinstance(answer, dict):
        return {name: plain(item) for name, item in answer.items() if name != NEW}
    return [plain(item) for item in answer] if isinstance(answer, list | tuple) else answer


def answers(reading):
    """Return what pages say of records that any version may have written."""
    tasks, task = queries.task_list(reading).tasks, json.loads(reading.get(Task.key_of(TASK)))
    return {
        "names": queries.names(reading),
        "tasks": tasks,
        "questions": queries.as_people_see(reading, tasks),
        "counts for": queries.counts_for(reading, TASK),
        "rounds": queries.round_lines(reading, TASK),
        "members": queries.members(reading),
        "member": queries.member(reading, ORG1),
        "market": queries.market(reading),
        "outcome": queries.task_outcome(reading, task),
        "to use": queries.number_to_use(reading, task),
        "settlements": [mirrored_ledger(reading).find_settlement(TASK, number) for number in (1, 2)],
        "history": history_row(mirrored_ledger(reading), TASK, 1),
    }


def test_records_with_a_field_that_is_not_known_yet_are_shown_as_others_are(ledger, tmp_path):
    usual, later = copy(ledger, tmp_path / "usual"), newer(copy(ledger, tmp_path / "later"))

    with usual.reading() as before, later.reading() as after:
        expected, shown = answers(before), answers(after)

    assert plain(shown) == plain(expected)
    assert [line.included for line in shown["rounds"]] == [(), (ORG1, ORG2, ORG3), (ORG1, ORG2, ORG3)]
    assert [settlement and settlement.round for settlement in shown["settlements"]] == [1, None]
    assert shown["member"].contact == "ward 7"
    assert shown["member"].declarations[0][NEW] == ["new"]  # the API hands a record on whole


def test_rounds_and_payments_are_shown_despite_unknown_record_fields(ledger, tmp_path):
    usual, later = copy(ledger, tmp_path / "usual"), newer(copy(ledger, tmp_path / "later"))

    with usual.reading() as before, later.reading() as after:
        for number in (1, 2, 3):
            shown = queries.round_report(after, TASK, number)
            assert plain(shown) == plain(queries.round_report(before, TASK, number))
            assert shown.record[NEW] == ["new"]
        assert plain(queries.pay(after, TASK)) == plain(queries.pay(before, TASK))


def test_the_form_rejects_a_masked_task_whose_sums_it_cannot_check_beside_a_newer_one(tmp_path):
    scenario, masked = RecordedScenario(), {"masking": {"groups": 1}, "k": 3, "min_updates": 3, "budget": 0}
    masked["scoring"] = {"rule": "none"}
    scenario.create(**masked)
    for number, member in enumerate(scenario.organisations, start=1):
        scenario.call(member, "masks:Join", TASK, {"public": f"{number}" * 64, "num_examples": 1})
    usual, later = copy(scenario.ledger, tmp_path / "usual"), newer(copy(scenario.ledger, tmp_path / "later"))

    with usual.reading() as before, later.reading() as after:
        assert dry_run(before, caller(ORG1), specification(id="next", **masked)).accepted
        verdict = dry_run(after, caller(ORG1), specification(id="next", **masked))

    assert not verdict.accepted
    assert f"a newer version has created {TASK}: this version does not know its later" in verdict.message
