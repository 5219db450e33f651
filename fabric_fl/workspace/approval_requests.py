"""Request an approval, and check it before joining a task. Pages, `approval` and `participant run` share this."""

from __future__ import annotations

import zipfile
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from fabric_fl._command_text import command_line
from fabric_fl.data import DataSpec, ReadingOptions
from fabric_fl.data.formats.sniff import holds_arrays
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.display_names import distinct, listed
from fabric_fl.ledger.masked_weights import MaskedTasks
from fabric_fl.reporting.model_quality import terms_of
from fabric_fl.reporting.withdrawal_text import REFUSED
from fabric_fl.tabular.plan_check import require_plan
from fabric_fl.tasks.taskgroup import COUNTS, Question, name_of
from fabric_fl.workspace.approval_text import Basis, statement
from fabric_fl.workspace.approvals import Answer, ApprovalMissing, Approvals, Asked, Decision, Declaring
from fabric_fl.workspace.disclosure_preview import Leaving, leaving
from fabric_fl.workspace.export_match import Export
from fabric_fl.workspace.folder import Desk
from fabric_fl.workspace.users import Actor
from fl_chaincode.records import Join, Masking, Task

if TYPE_CHECKING:
    from hlf.profile import ParticipantFile


@dataclass(frozen=True)
class Part:
    """The data and settings with which an organisation takes part: the arguments of `participant run`.

    Attributes:
        settings: The organisation's participant.json.
        data: A table, a packed folder or arrays; None if devices hold the data, or the organisation has none.
        holdout: A file with the held-out records, or the share to hold out.
        reading: The table's reading options.
        is_log: Whether the file is a log of decisions.
        options: The same arguments as command-line words, for commands that messages suggest.
    """

    settings: ParticipantFile
    data: Path | None = None
    holdout: Path | float | None = None
    reading: ReadingOptions = field(default_factory=ReadingOptions)
    is_log: bool = False
    options: tuple[str, ...] = ()

    def basis(self, task: Task) -> Basis:
        """Return the digests of the task, the reading options and the data, which an approval covers."""
        return Basis.of(task, self.data, self.holdout, self.reading)

    def stamps(self) -> list[tuple[int, int]]:
        """Return values that change when the data is written or replaced."""
        statuses = [path.stat() for path in (self.data, self.holdout) if isinstance(path, Path) and path.exists()]
        return [(status.st_ino, status.st_ctime_ns) for status in statuses]

    def require_unchanged(self, stamps: list[tuple[int, int]]) -> None:
        """Reject data that has changed since `stamps`: what was read may differ from what was hashed.

        Raises:
            ApprovalMissing: The data has changed.
        """
        if self.stamps() != stamps:
            raise ApprovalMissing(f"{self.data} changed while it was read", remedy="Run the same command again.")

    def export(self) -> Export | None:
        """Return the sketch that recognises a newer export of the data; None unless it is a table in one file."""
        is_table = self.data is not None and self.data.is_file() and not self.is_log and _is_table(self.data)
        return Export.of(self.data, self.reading) if self.data is not None and is_table else None


@dataclass(frozen=True)
class Examined:
    """The result of `examine`, which is small enough to be returned from another process.

    Attributes:
        basis: The digests that an approval would cover.
        leaving: A preview of what would be sent from a table; None for other data.
        export: The sketch that recognises a newer export of the table.
    """

    basis: Basis
    leaving: Leaving | None
    export: Export | None


def examine(task: Task, part: Part) -> Examined:
    """Read the data, and rehearse the organisation's part in a task. Nothing is sent.

    Raises:
        FabricFLError: The table does not fit, or was replaced while it was read.
    """
    stamps, leaves = part.stamps(), None
    if part.data is not None and task.data is not None and not part.is_log and _is_table(part.data):
        share = part.holdout if isinstance(part.holdout, float) else None
        leaves = leaving(task, DataSpec.from_text(task.data), part.data, share, part.reading, part.settings)
    examined = Examined(part.basis(task), leaves, part.export())
    part.require_unchanged(stamps)
    return examined


def ask(
    desk: Desk,
    ledger: FLLedger,
    task: str,
    part: Part,
    by: Actor | str,
    called: str = "",
    *,
    hands: Iterable[Actor] = (),
    read: Callable[[Task, Part], Examined] = examine,
) -> Asked:
    """Work out what would be sent for a task, and ask for an approval of exactly that. Nothing is sent.

    Args:
        desk: The organisation's workspace.
        ledger: The ledger, accessed as the organisation.
        task: The question's name.
        part: The data and settings with which the organisation would take part.
        by: The person who requests the approval.
        called: What people call the table; by default the file's name.
        hands: The other people who have added or matched the table.
        read: Runs `examine`; a web server does that in a separate process.

    Raises:
        FabricFLError: There is no such task, or the table does not fit.
    """
    record = Question(ledger, task).current
    me, known = part.settings.msp_id, MaskedTasks(ledger) if record.masking else None
    names = distinct({participant.msp_id: participant.name for participant in ledger.participants()})
    examined = read(record, part)
    text = statement(
        *(record, me, names, known),
        leaving=examined.leaving,
        file=called or (part.data.name if part.data else ""),
        reading=part.reading,
        earlier=_joined_questions(ledger, me, name_of(record)),
    )
    declares = None
    if record.purpose is not None and part.data is not None and not part.is_log:
        declares = Declaring(record.purpose, str(part.data.absolute()), part.reading)
    return Approvals(desk).ask(name_of(record), text, examined.basis, by, declares, hands=hands, export=examined.export)


def require_open(ledger: FLLedger, task: str) -> None:
    """Reject a question that has expired, or whose task differs from its plan.

    Raises:
        PlanError: `participant run` would stop with it.
    """
    require_plan(ledger, Question(ledger, task).current)


def decline(ledger: FLLedger, task: str) -> str:
    """Record on the ledger that this organisation declines. Return a sentence on what the others now know."""
    record = Question(ledger, task).current
    try:
        ledger.decline_task(record.id)
    except LedgerRefused as error:
        if error.code != "FL-TASK-JOINED":
            raise
        return "The others already know that your organisation takes part. Totals that include its data do not change."
    return REFUSED


class Permission:
    """Whether an organisation may take part in a question. Create it before anything reads the data.

    Args:
        desk: The organisation's workspace.
        part: The data and settings with which the organisation takes part.
    """

    def __init__(self, desk: Desk, part: Part) -> None:
        self._approvals = Approvals(desk)
        self._part = part
        self._stamps = part.stamps()
        self._held: tuple[Basis, Export | None] | None = None

    def require(self, task: Task, load: Callable[[], object] = lambda: None) -> Decision | None:
        """Return the approval for a task; None if the organisation needs none.

        Args:
            task: The task that the organisation is about to join.
            load: A function that makes the trainer read and keep the data, so that the checked data is the data used.

        Raises:
            ApprovalMissing: An approver has declined, or an approval of this plan, match and table is missing.
        """
        name = name_of(task)
        self._approvals.require_no_refusal(name)

        def is_covered(decision: Decision) -> bool:
            if self._held is None:
                load()
                has_newer = any(each.newer for each in self._approvals.decisions(name))
                held = self._part.basis(task), self._part.export() if has_newer else None
                self._part.require_unchanged(self._stamps)
                self._held = held
            basis, export = self._held
            return decision.asked.is_about(task) and decision.covers(
                replace(basis, plan=decision.asked.basis.plan), export
            )

        consent = self._approvals.consent(name, is_needed=self._part.settings.approval, is_covered=is_covered)
        if not consent.allows:
            raise self._missing(name, task, consent.decision)
        return consent.decision if consent.answer is Answer.YES else None

    def _missing(self, name: str, task: Task, latest: Decision | None) -> ApprovalMissing:
        asks = command_line("approval", "ask", name, *self._part.options)
        if latest is None:
            return ApprovalMissing(
                f"{name} needs an approval before your organisation can take part",
                remedy=(f"Run `{asks}` to create the page for the approver."),
            )
        old, new = latest.asked.basis, self._part.basis(task)
        is_same = {
            "the plan": latest.asked.is_about(task),
            "how the table is read": old.match == new.match,
            "the table": old.table == new.table,
        }
        changed = [what for what in is_same if not is_same[what]]
        message = f"of {name}, {listed(changed)} is not what {latest.who} has approved"
        return ApprovalMissing(message, remedy=f"Run `{asks}` to create the new page for the approver.")


def has_holdout(arrays: Path) -> bool:
    """Return whether an .npz file has its own held-out arrays."""
    with suppress(zipfile.BadZipFile, OSError), zipfile.ZipFile(arrays) as archive:
        return "x_holdout.npy" in archive.namelist()
    return False


def _is_table(data: Path) -> bool:
    return data.is_dir() or not holds_arrays(data)


def _joined_questions(ledger: FLLedger, me: str, question: str) -> list[str]:
    """Return the other questions that this organisation has joined."""
    mine = {"participant": me}
    joined = {record.task for record in ledger.records(Join, mine)}
    joined |= {record.task for record in ledger.records(Masking, mine)}
    others = [task for task in ledger.tasks() if task.id in joined and task.model.kind != COUNTS]
    return [*dict.fromkeys(_question_title(task) for task in others if name_of(task) != question)]


def _question_title(task: Task) -> str:
    """Return a task's question; its name if it has none."""
    terms = terms_of(task.data)
    return name_of(task) if terms is None or terms.plan is None else f"“{terms.plan.question}”"
