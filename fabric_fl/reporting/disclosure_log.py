"""All that ever left an organisation's house for the group, and who could read it.

Whatever an organisation sends is written on the ledger in its name, or is a blob whose digest is. So its own records
tell all of it, and `TELLING` with `SILENT` name every kind of call by which they are written.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain

from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.masked_weights import MaskedTasks
from fabric_fl.reporting.visibility import who_reads
from fabric_fl.tasks.taskgroup import COUNTS
from fl_chaincode.codec import Record
from fl_chaincode.records import Budget, Declaration, Exchange, Opening, Participant, Reveal, Task, Validation

EVERYBODY = "all members"
CALLS: Mapping[type[Record], tuple[str, ...]] = {
    Reveal: ("updates:Reveal", "updates:Publish"),
    Exchange: ("exchanges:Post",),
    Opening: ("scores:Open",),
    Validation: ("validations:Submit",),
    Declaration: ("declarations:Submit",),
    Participant: ("participants:Register", "participants:Update"),
    Budget: ("privacy:Declare",),
}
"""By which calls an organisation writes what tells something."""
TELLING = (*chain.from_iterable(CALLS.values()), "attestations:Submit")
"""Calls that carry something about an organisation or its data; `departed` lists what they have written."""
SILENT = (
    *("consortium", "tasks", "masks", "rounds", "validators", "tokens", "prices", "orders", "offers", "updates:Submit"),
    *("declarations:Revoke", "privacy:Recall", "privacy:PayAgain", "participants"),
)
"""Calls, or what they are about, that carry decisions, payments, keys and digests alone."""


Span = tuple[int, int]
"""When something was sent first and last, in ms since 1970."""
Times = Callable[[Sequence[Record]], Span | None]
"""Says when records of one kind, and of one task, were written; None where that is not known."""


@dataclass(frozen=True)
class Disclosure:
    """What has left the house for one task, or for none.

    Attributes:
        task: The task's id; "" for what the organisation has said of itself.
        what: Each with its number.
        readers: Who could read it, in clauses.
        when: When each of `what` has left.
    """

    task: str
    what: tuple[str, ...]
    readers: tuple[str, ...]
    when: tuple[Span | None, ...]


def departed(ledger: FLLedger, msp_id: str, times: Times) -> tuple[Disclosure, ...]:
    """Return all that an organisation has sent to the group, by tasks; last what it has said of itself.

    Args:
        ledger: The contract; a copy will do.
        msp_id: The organisation.
        times: Says when: `by_history` where the ledger itself is asked.
    """
    updates = _by_task(ledger.records(Reveal, {"participant": msp_id}))
    messages = _by_task(ledger.records(Exchange, {"organisation": msp_id}))
    measured = _by_task(opening for opening in ledger.records(Opening, {"organisation": msp_id}) if opening.metrics)
    checked = _by_task(ledger.records(Validation, {"participant": msp_id}))
    everything = list(ledger.tasks())
    # An analysis that holds out no records reports only how far its common coefficients have moved.
    held_out = {task.id for task in everything if kind_of(task.model.kind).holds_out}
    measured = {task: openings for task, openings in measured.items() if task in held_out}
    tasks = [task for task in everything if task.id in {*updates, *messages, *measured, *checked}]
    known = MaskedTasks(ledger) if any(task.masking is not None for task in tasks) else None
    gone = []
    for task in tasks:
        computed = [
            (_computed(task, len(updates.get(task.id, ()))), updates.get(task.id, ())),
            _counted(messages.get(task.id, ()), "message", "with encrypted values, to compute with the others"),
        ]
        told = [
            _counted(
                *(measured.get(task.id, ()), "measurement"),
                "of a model on records that were held out, with their number",
            ),
            _counted(checked.get(task.id, ()), "check", "of the model on your records, in rounded numbers"),
        ]
        readers = [*who_reads(task, msp_id, known)] if any(records for _, records in computed) else []
        if any(records for _, records in told):
            readers.append(f"{EVERYBODY} read the {'measurements' if task.id in measured else 'checks'}")
        gone.append(_departed(task.id, (*computed, *told), readers, times))
    return (*gone, _departed("", _said(ledger, msp_id), [f"{EVERYBODY} read it"], times))


def by_history(ledger: FLLedger) -> Times:
    """Return what asks the ledger when records were written, by the clock of whoever sent them."""

    def times(records: Sequence[Record]) -> Span | None:
        # those of a task are in the order of its rounds
        ends = (records[0], records[-1]) if hasattr(records[0], "task") else records
        sent = [moment for record in ends for moment in _told(ledger, record)]
        return (min(sent), max(sent)) if sent else None

    return times


def on_days(span: Span | None) -> str:
    """Return when something has left, as people read it: the minute, or the days of the first and the last time."""
    if span is None:
        return ""
    first, last = (datetime.datetime.fromtimestamp(time / 1000, datetime.UTC) for time in span)
    if first.date() != last.date():
        return f"{first:%Y-%m-%d} to {last:%Y-%m-%d}"
    until = "" if f"{first:%H:%M}" == f"{last:%H:%M}" else f" to {last:%H:%M}"
    return f"{first:%Y-%m-%d %H:%M}{until} UTC"


def _told(ledger: FLLedger, record: Record) -> Iterator[int]:
    """Yield when an organisation wrote a record, and when it changed what it says of itself there."""
    said: tuple[object, ...] | None = None
    for version in reversed([*ledger.history(record.key)]):
        about = version.record or {}
        says = tuple(about.get(field) for field in ("name", "description", "contact"))
        if says != said:
            yield version.timestamp_ms
        said = says


def _departed(
    task: str, sent: Iterable[tuple[str, Sequence[Record]]], readers: Sequence[str], times: Times
) -> Disclosure:
    gone = [(what, times(records)) for what, records in sent if records]
    return Disclosure(task, tuple(what for what, _ in gone), tuple(readers), tuple(when for _, when in gone))


def _by_task(records: Iterable[Reveal | Exchange | Opening | Validation]) -> dict[str, list[Record]]:
    sorted_: dict[str, list[Record]] = {}
    for record in records:
        sorted_.setdefault(record.task, []).append(record)
    return sorted_


def _computed(task: Task, number: int) -> str:
    """Return what was computed from records: an update of a model, sums of a study, or counts."""
    if task.model.kind == COUNTS:
        return _several(number, "table", "of counts")
    if kind_of(task.model.kind).results:
        return _several(number, "set", "of sums")
    return _several(number, "update", "of the model, each with the number of its records")


def _several(number: int, one: str, what: str) -> str:
    return f"{number} {one}{'' if number == 1 else 's'} {what}"


def _counted(records: Sequence[Record], one: str, what: str) -> tuple[str, Sequence[Record]]:
    return _several(len(records), one, what), records


def _said(ledger: FLLedger, msp_id: str) -> Iterator[tuple[str, Sequence[Record]]]:
    """Yield what an organisation has said of itself."""
    own = [participant for participant in ledger.participants() if participant.msp_id == msp_id]
    yield "your organisation's name and contact", own
    declarations = ledger.declarations(msp_id)
    yield _counted(declarations, "declaration", "of data: for what, how many records, and a keyed digest")
    yield _counted(ledger.budgets(msp_id), "privacy budget", "and how much of it is spent")
