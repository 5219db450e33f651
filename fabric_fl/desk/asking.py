"""Asking for an approval, and taking part with it: what pages, `fabric-fl approval` and `participant run` share."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from fabric_fl.countingtask import KIND, name_of, newest_record
from fabric_fl.data import ReadingOptions, Terms
from fabric_fl.data.filekinds import holds_arrays
from fabric_fl.desk.approvals import Answer, ApprovalMissing, Approvals, Asked, Decision, Declaring
from fabric_fl.desk.exports import Export
from fabric_fl.desk.folder import Desk
from fabric_fl.desk.leaving import leaving
from fabric_fl.desk.statement import Basis, statement
from fabric_fl.explain.duties import command_line
from fabric_fl.explain.leaving import REFUSED
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.maskedtasks import MaskedTasks
from fabric_fl.ledger.names import distinct, listed
from fabric_fl.roles.plan import require_plan
from fl_chaincode.records import Join, Masking, Task

if TYPE_CHECKING:
    from hlf.profile import ParticipantFile

_LOOK_S = 2.0


@dataclass(frozen=True)
class Part:
    """With what an organisation takes part: the arguments are those of `participant run`.

    Attributes:
        settings: Its participant.json.
        data: A table, a packed folder or arrays; None where machines hold the data, or nobody brings any.
        holdout: What is kept for validation.
        reading: What a table leaves open.
        is_log: Whether the file is a log of decisions.
        options: The same as words of a command, for people who are to type it.
    """

    settings: ParticipantFile
    data: Path | None = None
    holdout: Path | float | None = None
    reading: ReadingOptions = field(default_factory=ReadingOptions)
    is_log: bool = False
    options: tuple[str, ...] = ()

    def basis(self, task: Task) -> Basis:
        """Return what an approval is about."""
        return Basis.of(task, self.data, self.holdout, self.reading)

    def export(self) -> Export | None:
        """Return by what a newer export of the data is recognised; None unless it is a table in one file."""
        is_table = self.data is not None and self.data.is_file() and not self.is_log and _is_table(self.data)
        return Export.of(self.data, self.reading) if self.data is not None and is_table else None


def ask(desk: Desk, ledger: FLLedger, task: str, part: Part, by: str, called: str = "") -> Asked:
    """Work out what would leave the house for a task, and ask for an approval of exactly that. Nothing is sent.

    Args:
        desk: The organisation's.
        ledger: In its name.
        task: The question.
        part: With what it would take part.
        by: Who asks, and has brought the table.
        called: What people call the table; by default the file's name.

    Raises:
        FabricFLError: There is no such task, or the table does not fit.
    """
    record = newest_record(ledger, task)
    me, known = part.settings.msp_id, MaskedTasks(ledger) if record.masking else None
    names = distinct({participant.msp_id: participant.name for participant in ledger.participants()})
    leaves = None
    if part.data is not None and record.data is not None and not part.is_log and _is_table(part.data):
        share = part.holdout if isinstance(part.holdout, float) else None
        terms = Terms.from_text(record.data)
        leaves = leaving(record, terms, part.data, share, part.reading, part.settings)
    asked = statement(
        *(record, me, names, known),
        leaving=leaves,
        file=called or (part.data.name if part.data else ""),
        reading=part.reading,
        earlier=_earlier(ledger, me, name_of(record)),
    )
    declares = None
    if record.purpose is not None and part.data is not None and not part.is_log:
        declares = Declaring(record.purpose, str(part.data.absolute()), part.reading)
    return Approvals(desk).ask(name_of(record), asked, part.basis(record), by, declares, export=part.export())


def require_open(ledger: FLLedger, task: str) -> None:
    """Reject a question that has expired, or whose task differs from its plan.

    Raises:
        PlanError: `participant run` would stop with it.
    """
    require_plan(ledger, newest_record(ledger, task))


def decline(ledger: FLLedger, task: str) -> str:
    """Tell the others that this organisation does not take part. Return what they know now."""
    record = newest_record(ledger, task)
    try:
        ledger.decline_task(record.id)
    except LedgerRefused as error:
        if error.code != "FL-TASK-JOINED":
            raise
        return "The others know already that this organisation takes part: what was added up stays added up."
    return REFUSED


class Permission:
    """Whether an organisation may take part in a question, and as long as it may.

    Args:
        desk: The organisation's.
        part: With what it takes part.
    """

    def __init__(self, desk: Desk, part: Part) -> None:
        self._approvals = Approvals(desk)
        self._part = part

    def require(self, task: Task) -> Decision | None:
        """Return the approval for a task; None where the organisation needs none.

        Raises:
            ApprovalMissing: It needs one, and there is none for this plan, match and table.
        """
        name = name_of(task)
        self._approvals.require_no_refusal(name)

        def is_covered(decision: Decision) -> bool:
            basis = self._part.basis(task)
            return decision.covers(basis) or (decision.newer and decision.covers(basis, self._part.export()))

        consent = self._approvals.consent(name, is_needed=self._part.settings.approval, is_covered=is_covered)
        if not consent.allows:
            raise self._missing(name, task, consent.decision)
        return consent.decision if consent.answer is Answer.YES else None

    def _missing(self, name: str, task: Task, latest: Decision | None) -> ApprovalMissing:
        asks = command_line("approval", "ask", name, *self._part.options)
        if latest is None:
            return ApprovalMissing(
                f"nobody has approved yet that this organisation takes part in {name}",
                remedy=(f"`{asks}` writes the page that somebody is to approve."),
            )
        old, new = latest.asked.basis, self._part.basis(task)
        parts = (("the plan", old.plan, new.plan), ("how the table is read", old.match, new.match))
        changed = [what for what, before, now in (*parts, ("the table", old.table, new.table)) if before != now]
        message = f"of {name}, {listed(changed)} is not what {latest.who} has approved"
        return ApprovalMissing(message, remedy=f"`{asks}` writes the page that somebody is to approve now.")

    @contextmanager
    def watched(self, task: Task, given: Decision | None) -> Iterator[threading.Event | None]:
        """Lend an event that is set as soon as somebody takes the approval back.

        Raises:
            ApprovalMissing: Somebody did.
        """
        if given is None:
            yield None
            return
        name, back, over = name_of(task), threading.Event(), threading.Event()

        def look() -> None:
            while not over.wait(_LOOK_S):
                if self._approvals.stands(name) is None:
                    back.set()
                    return

        watching = threading.Thread(target=look, name="approval", daemon=True)
        watching.start()
        try:
            yield back
        finally:
            over.set()
            watching.join()
        if back.is_set():
            self._approvals.require_no_refusal(name)


def _is_table(data: Path) -> bool:
    return data.is_dir() or not holds_arrays(data)


def _earlier(ledger: FLLedger, me: str, question: str) -> list[str]:
    """Return the other questions that this organisation has joined."""
    mine = {"participant": me}
    joined = {record.task for record in ledger.records(Join, mine)}
    joined |= {record.task for record in ledger.records(Masking, mine)}
    names = [name_of(task) for task in ledger.tasks() if task.id in joined and task.model.kind != KIND]
    return [name for name in dict.fromkeys(names) if name != question]
