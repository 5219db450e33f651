"""Repeated analyses (a series): an analysis runs again only once three organisations have enough new patients.

If two runs differed by only a few patients, subtracting their totals would expose those patients. So each organisation
states the version of its data when it joins, and its SDK raises that version only for at least ten new patients. The
version is `table` in its `Masking` record, and `Masking.number` returns it.

A repetition is a task whose `series` names the first run. It starts when all its trainers have joined, and at least
three of them are *renewed*: they took part in an earlier run, and now state a higher version than in any earlier run.
The difference between two runs then includes new patients of three organisations, whatever the other trainers send.

The ledger cannot verify a version. A member that overstates it also weakens the protection of its own patients.
"""

import re
from collections.abc import Sequence

from fl_chaincode import lookup
from fl_chaincode.errors import FLError
from fl_chaincode.records import Masking, Series, Task
from fl_chaincode.responses import Renewal
from fl_chaincode.state import KeyReader, Writer

MIN_RENEWED = 3
"""The fewest organisations with new patients: in a sum over two, each could work out the other's totals."""
_ORGANISATIONS = re.compile(r'"organisations":[0-9]+')


def check(state: KeyReader, task: Task) -> None:
    """Reject a task that repeats an earlier analysis, unless its settings match those of the analysis's first run.

    The first run must have started, and at least three of the task's trainers must have taken part in an earlier run.
    A task that repeats nothing always passes. Errors call a statistical analysis (`Task.adds_up`) a "study".
    """
    if task.series is None:
        return
    first = lookup.task(state, task.series)
    if not first.adds_up:
        raise FLError("FL-TASK-SERIES", f"task {first.id} is no study")
    if first.series is not None:
        raise FLError("FL-TASK-SERIES", f"the first study of this series is {first.series}, not {first.id}")
    for part, now, then in zip(
        ("data", "purpose", "model", "crossing"), _plan_to_repeat(task), _plan_to_repeat(first), strict=True
    ):
        if now != then:
            raise FLError("FL-TASK-SERIES", f"task {task.id} has another {part} than {first.id}")
    if not lookup.round_record(state, first.id, 1).selected:
        raise FLError("FL-TASK-SERIES", f"task {first.id} has not begun, so there is nothing to repeat")
    tables = _series_so_far(state, task).tables
    if sum(trainer in tables for trainer in task.trainers) < MIN_RENEWED:
        raise FLError("FL-TASK-SERIES", f"fewer than {MIN_RENEWED} of its trainers took part before: begin a new study")


def _plan_to_repeat(task: Task) -> tuple[object, ...]:
    """Return the settings that a repeated analysis must share with its first run: those that define its totals.

    They are the data, the purpose, the model and, in a linked analysis, the protocol (`crossing`). The number of
    organisations is removed from the model's description, because it may change between runs.
    """
    model = (task.model.kind, task.model.loss, _ORGANISATIONS.sub("", task.model.architecture))
    return task.data, task.purpose, model, task.crossing


def renewal_status(state: KeyReader, task: Task, joined: Sequence[Masking]) -> Renewal:
    """Return which trainers have joined a repeated analysis with new patients, and which without.

    Only trainers that took part in an earlier run count. The result also names the task of the latest run.
    """
    before = _series_so_far(state, task)
    known = [record for record in joined if record.participant in before.tables]
    renewed = [record.participant for record in known if record.number > before.tables[record.participant]]
    return Renewal(before.task, tuple(renewed), tuple(r.participant for r in known if r.participant not in renewed))


def renew(state: Writer, task: Task, joined: Sequence[Masking]) -> bool:
    """Return whether enough organisations have new patients for a repeated analysis to start.

    If so, update the `Series` record: this task becomes its latest, and it keeps each trainer's highest data version.
    """
    if len(renewal_status(state, task, joined).renewed) < MIN_RENEWED:
        return False
    before = _series_so_far(state, task)
    tables = dict(before.tables)
    for record in joined:
        tables[record.participant] = max(record.number, tables.get(record.participant, 0))
    state.put(Series(before.series, task.id, tables))
    return True


def _series_so_far(state: KeyReader, task: Task) -> Series:
    """Return the record of an analysis's repetitions so far, or build it from the first analysis's join records."""
    first = task.series or task.id
    stored = state.get(Series, first)
    if stored is not None:
        return stored
    trainers = lookup.task(state, first).trainers
    records = state.get_many(Masking, [(first, trainer) for trainer in trainers])
    return Series(first, first, {record.participant: record.number for record in records if record is not None})
