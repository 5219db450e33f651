"""A store follows a task's validators, and keeps its last list while the ledger does not answer."""

import asyncio
import json
import threading

import pytest

from fabric_fl.errors import FabricFLError
from fabric_fl.network.store import update_readers
from fabric_fl.network.store.update_readers import PlainUpdate, UpdateReaders, plain_update_in


class Ledger:
    """A task whose validator `Old` was replaced by `New` in round 2."""

    def __init__(self):
        self.newest_round, self.calls, self.fault = 1, 0, None
        self.readers = UpdateReaders(self.query)

    def query(self, name, _task, number=None):
        self.calls += 1
        if self.fault:
            self.fault()
        if name == "tasks:Read":
            return json.dumps({"trainers": ["Trainer"]})
        return json.dumps({"validators": ["Old" if int(number or self.newest_round) == 1 else "New"]})

    def admits(self, msp_id, number, task="t"):
        return asyncio.run(self.readers.admits(PlainUpdate(task, number, "Trainer"), {msp_id}))


def refuse():
    raise FabricFLError("the peer is down")


def test_an_elected_validator_is_served_at_once_and_a_former_one_only_for_its_own_rounds():
    ledger = Ledger()
    assert (ledger.admits("Old", 1), ledger.admits("New", 1)) == (True, False)

    ledger.newest_round = 2

    assert (ledger.admits("Old", 2), ledger.admits("Old", 1)) == (False, True)
    assert (ledger.admits("New", 2), ledger.admits("New", 1)) == (True, True)


def test_a_trainers_further_requests_cost_no_query():
    ledger = Ledger()
    ledger.admits("Trainer", 1)
    calls = ledger.calls

    assert all(ledger.admits("Trainer", number) for number in range(1, 9))
    assert ledger.calls == calls


@pytest.mark.parametrize("is_silent", [False, True])
def test_without_an_answer_the_last_list_holds_and_another_task_is_unknown(monkeypatch, is_silent):
    ledger, ended = Ledger(), threading.Event()
    ledger.admits("Trainer", 1)
    monkeypatch.setattr(update_readers, "_FRESH_S", 0)
    monkeypatch.setattr(update_readers, "_PATIENCE_S", 0.05)
    ledger.fault = ended.wait if is_silent else refuse

    try:
        assert [ledger.admits(each, 2) for each in ("Trainer", "Old", "Stranger")] == [True, True, False]
        assert ledger.admits("Trainer", 1, task="other") is None
    finally:
        ended.set()


@pytest.mark.parametrize("content", [b"", b"short", bytes(64), (8).to_bytes(8, "little") + b"not json"])
def test_a_file_without_a_header_is_no_update(tmp_path, content):
    (tmp_path / "blob").write_bytes(content)

    assert plain_update_in(tmp_path / "blob") is None
