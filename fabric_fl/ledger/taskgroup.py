"""Find the tasks that belong together: a main task, the task that counts records before it, and its follow-up tasks.

Together they answer one question of an analyst (`Question`). If the main task's ID is NAME, their IDs are:

    NAME-data, NAME-data-2    the initial counts, exact or rounded to multiples of three
    NAME                      the task that gives the result
    NAME-curves               survival curves beside the result, if the plan asks for them
    NAME-worth                the benefit: whether the global model is better than each organisation's own

These IDs are on stored ledgers and never change. No other module knows their endings.
"""

from __future__ import annotations

import datetime
import json
from functools import cached_property
from typing import TYPE_CHECKING, Protocol, Self

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.display_names import date_in_words
from fl_chaincode.records import CANCELLED, RUNNING, WAITING, Head, Task

if TYPE_CHECKING:
    from fabric_fl.ledger.status import TaskStatus

COUNTS, CURVES, BENEFIT = "counts", "survival", "worth"
"""The kinds of model of the auxiliary tasks: initial counts, survival curves and benefit."""
COLUMNS, EVALUATION = "column-statistics", "model-evaluation"
"""The kinds of the tasks that `Participant.column_statistics` and `evaluate_everywhere` create."""
COUNTING = "counting"
"""The state of a question whose main task does not exist yet."""
EXPIRED = "expired"
"""The state of a question that not all organisations have joined by the last day of its plan."""

_COUNTS_ENDINGS = {2: "-data-2", 1: "-data"}  # by version, the newest first
_CURVES_ENDING, _BENEFIT_ENDING = "-curves", "-worth"


class Tasks(Protocol):
    """The interface for looking up tasks and their progress. `FLLedger` provides it, from a network or a local copy."""

    def find_task(self, task: str, /) -> Task | None:
        """Return the task with this ID; None if there is none."""
        ...

    def task(self, task: str, /) -> Task:
        """Return the task with this ID, or raise `LedgerRefused`."""
        ...

    def head(self, task: str, /) -> Head:
        """Return the ledger's record of a task's progress, which has its status and its newest model."""
        ...

    def status(self, task: str, /) -> TaskStatus:
        """Return a task's present round, and who has yet to join."""
        ...

    def withdrawal(self, task: Task, /) -> str:
        """Return the reason for which a task's creator has withdrawn it; "" if it is not withdrawn."""
        ...


class Question:
    """A view of the group of ledger tasks that together answer one question of an analyst.

    The main task computes the result. A preliminary task may count the organisations' records before it, and follow-up
    tasks may compute survival curves or compare the model with local ones. Each task is read once, on first use.

    Args:
        ledger: The ledger that holds the tasks.
        name: The ID of the main task, which is also the question's name.
    """

    def __init__(self, ledger: Tasks, name: str) -> None:
        self._ledger = ledger
        self.name = name

    @classmethod
    def of(cls, ledger: Tasks, task: Task | str) -> Self:
        """Return the `Question`, a group of related tasks, to which `task` belongs. `task` is a `Task` or its ID."""
        record = ledger.find_task(task) if isinstance(task, str) else task
        return cls(ledger, str(task) if record is None else name_of(record))

    def __repr__(self) -> str:
        return f"Question({self.name!r})"

    @cached_property
    def task(self) -> Task | None:
        """The main task, which computes the result, as opposed to its helper tasks; None until it is created."""
        return self._ledger.find_task(self.name)

    @cached_property
    def counts(self) -> Task | None:
        """The preliminary task that counts the organisations' records before the main task; None if there is none."""
        return self._find_own_task(*(counts_id(self.name, version) for version in _COUNTS_ENDINGS))

    @cached_property
    def curves(self) -> Task | None:
        """The follow-up task that computes survival curves; None if there is none."""
        return self._find_own_task(curves_id(self.name))

    @cached_property
    def benefit(self) -> Task | None:
        """The follow-up task that compares the global model with locally trained models; None if there is none."""
        return self._find_own_task(benefit_id(self.name))

    @property
    def tasks(self) -> tuple[Task, ...]:
        """The main task and the tasks that prepare it or follow it up, as far as they exist, in running order."""
        return tuple(task for task in (self.counts, self.task, self.curves, self.benefit) if task is not None)

    @property
    def exists(self) -> bool:
        """Whether the main task, or the preliminary task that counts records for it, is on the ledger."""
        return self.task is not None or self.counts is not None

    @property
    def current(self) -> Task:
        """The main task or, until that is created, the preliminary task that counts the organisations' records.

        Raises:
            LedgerRefused: Neither of the two tasks exists.
        """
        return self.task or self.counts or self._ledger.task(self.name)

    @cached_property
    def state(self) -> str:
        """The main task's status: `running`, `finished`, `cancelled`, `expired` or `counting`.

        `counting` means that the main task is still to be created, after a preliminary task that counts the
        organisations' records. If that preliminary task is cancelled or withdrawn, the status is `cancelled`.

        Raises:
            LedgerRefused: Neither the main task nor the preliminary task is on the ledger.
        """
        head = self._ledger.head(self.current.id)
        if head.status == RUNNING and passed_last_day(self.current) and has_expired(self._ledger.status(head.task)):
            return EXPIRED
        if self.task is not None:
            return head.status
        # `head.j` is 1 or more once the counts are committed, after which the creator can still create the main task.
        return COUNTING if head.status == RUNNING or (head.j and not self.withdrawal) else CANCELLED

    @cached_property
    def withdrawal(self) -> str:
        """The creator's reason for withdrawing the main task or its preliminary record count; "" if not withdrawn."""
        own = (task for task in (self.task, self.counts) if task is not None and task.sponsor == self.current.sponsor)
        return next(filter(None, map(self._ledger.withdrawal, own)), "")

    @property
    def has_ended(self) -> bool:
        """Whether nothing is left to run: neither the main task, nor the tasks that prepare it or follow it up.

        This includes a main task that will never be created because its preliminary task was cancelled, was withdrawn
        or has expired. It is False if neither of the two is on the ledger.
        """
        if not self.exists or self.state in (COUNTING, RUNNING):
            return False
        return not any(self._ledger.head(task.id).status == RUNNING for task in (self.curves, self.benefit) if task)

    def _find_own_task(self, *ids: str) -> Task | None:
        """Return the first task with one of these IDs that prepares or follows up the main task; None if none does.

        A matching ID is not enough, because any member can create an unrelated task under that ID.
        """
        tasks = map(self._ledger.find_task, ids)
        return next((task for task in tasks if task is not None and name_of(task) == self.name), None)


def name_of(task: Task) -> str:
    """Return the ID of the main task that `task` prepares or follows up; its own ID if it is a main task."""
    return question_name(task.id, task.model.kind, task.data)


def question_name(task: str, kind: str, data: str | None = None) -> str:
    """Return the ID of the main task to which a task belongs. That ID is also the name of their question.

    `task` is the task's ID, `kind` its kind of model, and `data` its data specification as JSON text.
    """
    if kind == COUNTS:
        return counted_task(task)
    if kind == BENEFIT:
        return task.removesuffix(_BENEFIT_ENDING)
    if kind == CURVES and task.endswith(_CURVES_ENDING) and _plans_curves(data):
        return task.removesuffix(_CURVES_ENDING)
    return task


def counted_task(counting: str) -> str:
    """Return the ID of a main task, given the ID of the preliminary task that counts the organisations' records."""
    return counting.removesuffix(next((ending for ending in _COUNTS_ENDINGS.values() if counting.endswith(ending)), ""))


def follows_result(task: Task) -> bool:
    """Return whether `task` follows up another task, to compute survival curves or a comparison with local models."""
    return task.model.kind != COUNTS and name_of(task) != task.id


def has_rounded_counts(counts: str | None) -> bool:
    """Return whether a preliminary record-counting task rounds its counts to multiples of three, judging by its ID."""
    return counts is not None and counts.endswith(_COUNTS_ENDINGS[2])


def counts_id(task: str, version: int = 1) -> str:
    """Return the ID of the preliminary task that counts the organisations' records before the task `task`.

    The ID's suffix shows the `version` of the counting method: version 1 publishes small counts as 0, and version 2
    rounds all counts to multiples of three.
    """
    return task + _COUNTS_ENDINGS[version]


def curves_id(name: str) -> str:
    """Return the ID of the follow-up task that computes survival curves for the main task `name`."""
    return name + _CURVES_ENDING


def benefit_id(name: str) -> str:
    """Return the ID of the follow-up task that compares a task's global model with locally trained models."""
    return name + _BENEFIT_ENDING


def _plans_curves(data: str | None) -> bool:
    try:
        return isinstance(json.loads(data or "{}")["plan"]["curves"], dict)
    except (ValueError, LookupError, TypeError, RecursionError):  # another member wrote this text
        return False


def passed_last_day(task: Task) -> str:
    """Return the last day for joining a task, as 2026-01-31, if its plan has one and that is over; otherwise "".

    The day binds only a question's first task: joining that agrees to those that follow, and to repetitions.
    """
    try:
        fields = json.loads(task.data) if task.data and '"until"' in task.data else {}
        until = fields["plan"]["until"]
    except (ValueError, LookupError, TypeError, RecursionError):  # another member wrote this text
        return ""
    is_first = not (follows_result(task) or task.series or counted_task(str(fields.get("counted"))) == task.id)
    somewhere = datetime.datetime.now(datetime.UTC) - datetime.timedelta(hours=12)  # It ends in every time zone.
    return str(until) if is_first and somewhere.date().isoformat() > str(until) else ""


def has_expired(status: TaskStatus) -> bool:
    """Return whether a task can never begin, because its last day for joining has passed without some trainers."""
    is_waiting = status.round.status == WAITING and not status.finished
    return is_waiting and bool(status.absent) and bool(passed_last_day(status.task))


def expiry_error(task: Task) -> FabricFLError:
    """Return the error for a task whose last day for joining has passed."""
    return FabricFLError(
        f"{name_of(task)} was to begin by {date_in_words(passed_last_day(task))}, and not all had joined by then",
        code="FL-PLAN-LAPSED",
        remedy="Its creator can ask the question again, with a later last day.",
    )


def require_not_ended(ledger: Tasks, counting: Task) -> None:
    """Raise an error if the preliminary task `counting`, which counts records, will never lead to its main task.

    Raises:
        FabricFLError: The preliminary task was cancelled or withdrawn (FL-TASK-ENDED), or has expired (FL-PLAN-LAPSED).
    """
    question = Question.of(ledger, counting)
    if question.task is None and question.state == EXPIRED:
        raise expiry_error(counting)
    if question.task is None and question.state == CANCELLED:
        raise FabricFLError(
            f"{question.name} was withdrawn: “{question.withdrawal}”"
            if question.withdrawal
            else f"{question.name} was ended before all organisations had shared their initial counts",
            code="FL-TASK-ENDED",
            remedy="Its creator can ask the question again under another ID.",
        )
