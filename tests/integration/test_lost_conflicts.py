"""A call that keeps losing read conflicts names the organisation that causes them."""

from __future__ import annotations

import itertools
import logging
import re
from collections.abc import Callable, Iterator

import pytest
from devnet_tasks import ORGANISATIONS, Tasks, three_organisations
from logged import warning_texts

from fabric_fl.jobs.retry import LedgerOutage
from fabric_fl.ledger import transport
from hlf.gateway import retry
from hlf.gateway.errors import CommitError

ADVICE = "Ask Org3MSP to stop. If it does not, a majority can suspend it: `fabric-fl consortium vote suspend Org3MSP`."
CAUSE = (
    "rounds:Abort is invalidated again and again (MVCC_READ_CONFLICT), because Org3MSP keeps changing "
    "vote/t/00000001/abort/00000000/Org3MSP with rounds:Vote"
)


def without_transaction(message: str) -> str:
    return re.sub(r" \(transaction [0-9a-f]{64}\)", "", message)


class NineRetries:
    def __init__(self, _seconds: float) -> None:
        self._left = iter(range(9))

    def wait(self) -> bool:
        return next(self._left, None) is not None


@pytest.fixture
def tasks() -> Iterator[Tasks]:
    """A task whose first round two of three have voted to abort."""
    with three_organisations() as tasks:
        tasks.create("t")
        for msp_id in ORGANISATIONS[:2]:
            tasks.ledgers[msp_id].vote("t", 1, "abort", 0)
        yield tasks


@pytest.fixture
def interfere(tasks: Tasks, monkeypatch: pytest.MonkeyPatch) -> Callable[[int], None]:
    """Return a function that has Org3 change its vote before so many of the others' blocks. A call has 10 attempts."""
    codes, submit = (f"FL-X{number}" for number in itertools.count()), retry.submit_until_committed
    left = [0]

    def overtaken(transaction, backoff):
        if left[0] and b'"aborted"' in transaction.result:
            left[0] -= 1
            tasks.ledgers["Org3MSP"].vote("t", 1, "abort", 0, {"Org1MSP": next(codes)})
            tasks.ledgers["Org2MSP"].publish_store(f"https://x{left[0]}.example")  # a later write that does no harm
        return submit(transaction, backoff)

    monkeypatch.setattr(retry, "submit_until_committed", overtaken)
    monkeypatch.setattr(transport, "Backoff", NineRetries)
    return lambda times: left.__setitem__(0, times)


@pytest.mark.parametrize(("conflicts", "warnings"), [(5, []), (9, [f"{CAUSE}. {ADVICE}"])])
def test_a_call_warns_once_if_one_organisation_causes_more_than_a_few(tasks, interfere, caplog, conflicts, warnings):
    interfere(conflicts)
    with caplog.at_level(logging.WARNING):
        assert tasks.ledgers["Org1MSP"].abort("t", 1).status == "aborted"
    assert [*map(without_transaction, warning_texts(caplog))] == warnings


def test_an_organisation_that_only_ends_rounds_is_not_named(tasks, monkeypatch, caplog):
    numbers, submit = iter(range(1, 9)), retry.submit_until_committed

    def overtaken(transaction, backoff):
        if b'"validators":["Org1MSP"]' in transaction.result and (number := next(numbers, None)):
            for msp_id in ORGANISATIONS[:2]:
                tasks.ledgers[msp_id].vote("t", number, "abort", 0)
            tasks.ledgers["Org2MSP"].abort("t", number)
        return submit(transaction, backoff)

    monkeypatch.setattr(retry, "submit_until_committed", overtaken)
    monkeypatch.setattr(transport, "Backoff", NineRetries)
    with caplog.at_level(logging.WARNING):
        tasks.ledgers["Org1MSP"].elect("t", 0, ["Org1MSP"], 1)
    assert (tasks.ledgers["Org1MSP"].head("t").round, warning_texts(caplog)) == (9, [])


def test_a_job_that_waits_for_the_ledger_says_whose_writes_it_waits_for(tasks, interfere):
    interfere(10)
    notices: list[str] = []
    with tasks.participant("Org1MSP") as me:
        me.ledger.status("t")  # Every step of a job begins with this.
        with pytest.raises(CommitError) as caught:
            me.ledger.abort("t", 1)
        LedgerOutage(me.ledger, notices.append).raise_unless_transient(caught.value)
    assert caught.value.remedy == ADVICE
    assert [*map(without_transaction, notices)] == [f"waits for the ledger, and continues automatically: {CAUSE}"]
