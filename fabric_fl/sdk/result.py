"""What a task has yielded: the committed model, each organisation's contribution and payment, and the rounds."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

from fabric_fl.data.words import folded
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import distinct, listed, named
from fabric_fl.models import CommittedModel
from fabric_fl.notebook import plot_contributions
from fabric_fl.reporting.contributions import Contributions, contributions
from fabric_fl.reporting.history import history_rows
from fabric_fl.reporting.payments import Payment, is_checking_uneven, split_payments
from fabric_fl.reporting.score_findings import IdleRounds, read_score_findings
from fabric_fl.sdk.display import Printed
from fabric_fl.sdk.errors import UnknownNameError

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from fl_chaincode.records import Task

__all__ = ["History", "Result", "Score", "Scores"]


@dataclass(frozen=True)
class Score:
    """One organisation's contribution to a task, and its payment.

    Attributes:
        name: Its registered name.
        msp_id: Its MSP ID.
        contribution: Value of its work so far; 1 is average. None if it was not scored.
        payment: Tokens that it received, for training and for checking.
        checking: The part of the payment that was for checking.
        idle: In how many rounds its updates were `zero`, `copies` or `harmful`. None if the scores show no such round.
    """

    name: str
    msp_id: str
    contribution: float | None
    payment: int
    checking: int = 0
    idle: IdleRounds | None = None

    @property
    def training(self) -> int:
        """The part of the payment that was for training."""
        return self.payment - self.checking


class Scores(Printed, Mapping[str, Score]):
    """Each organisation's `Score` by its registered name or MSP ID. It prints as a table.

    Attributes:
        note: A sentence that says why no organisation was scored; empty if any was.
        findings: Sentences that name members whose updates were zero, copies or harmful, and that say if the scorers
            could not tell the members apart.
    """

    def __init__(
        self, scores: Sequence[Score], contributions: Contributions, task: str, findings: Sequence[str] = ()
    ) -> None:
        names = [folded(score.name) for score in scores]
        self._scores = {score.name if names.count(folded(score.name)) == 1 else score.msp_id: score for score in scores}
        self._contributions, self._task = contributions, task
        self.note = contributions.unscored or ""
        self.findings = tuple(findings)

    def plot(self) -> Axes:
        """Draw each organisation's contribution over the rounds, and return matplotlib's axes."""
        names = {score.msp_id: name for name, score in self._scores.items()}
        return plot_contributions(self._contributions, names=names, title=self._task)

    def __getitem__(self, name: str) -> Score:
        by_id = [score for score in self._scores.values() if score.msp_id == name]
        by_name = [score for known, score in self._scores.items() if folded(known) == folded(str(name))]
        if matches := by_id or by_name:
            return matches[0]
        raise UnknownNameError(f"{name!r} has no part in this task", remedy=f"Choose among {listed(list(self))}.")

    def __iter__(self) -> Iterator[str]:
        return iter(self._scores)

    def __len__(self) -> int:
        return len(self._scores)

    def _cells(self) -> tuple[Sequence[str], Sequence[Sequence[str]]]:
        payments = {name: Payment(score.training, score.checking) for name, score in self._scores.items()}
        columns = ("training", "checking", "payment") if is_checking_uneven(payments) else ("payment",)
        return ("organisation", "contribution", *columns), [
            (
                name,
                "-" if score.contribution is None else f"{score.contribution:.2f}",
                *(f"{getattr(score, column):,}" for column in columns),
            )
            for name, score in self._scores.items()
        ]

    def _notes(self) -> Sequence[str]:
        return [*super()._notes(), *self.findings]


class History(Printed, list[dict[str, Any]]):
    """A dict for each committed round: `model`, `round`, the metrics, `examples`, `trainers` and `digest`.

    It prints as a table, and `pandas.DataFrame(history)` takes it.
    """

    def _cells(self) -> tuple[Sequence[str], Sequence[Sequence[str]]]:
        last = ("trainers", "digest")
        headings = [*dict.fromkeys(("model", "round", *(name for row in self for name in row if name not in last)))]
        return [*headings, *last], [
            (*(_number(row.get(name)) for name in headings), ", ".join(row["trainers"]), row["digest"][:12])
            for row in self
        ]


@dataclass(frozen=True)
class Result:
    """What a task has yielded so far. It holds values, so it can be read after the connection is closed.

    Attributes:
        committed: The last committed model as the ledger names it: for `Participant.evaluate` and `predict`.
        scores: Each organisation's contribution and payment.
        history: A row for each committed round.
    """

    committed: CommittedModel
    scores: Scores
    history: History
    _build: Callable[[], Any] = field(compare=False)

    @classmethod
    def read(cls, ledger: FLLedger, model: CommittedModel, build: Callable[[], Any]) -> Result:
        """Read the scores and the history of a model's task. `build` returns the model in its own library."""
        rows = [row for row in history_rows(ledger, model.task.id) if row["model"] <= model.number]
        return cls(model, _scores(ledger, model.task), History(rows), build)

    @classmethod
    def of_model_only(cls, model: CommittedModel, build: Callable[[], Any]) -> Result:
        """Return the result for an organisation that has left, and can no longer read scores and history."""
        unread = Contributions({}, {}, "The scores cannot be read, because this organisation is no longer a member.")
        return cls(model, Scores([], unread, model.task.id), History(), build)

    @cached_property
    def model(self) -> Any:
        """The last committed model in its own library: a Keras model, a `torch.nn.Module`, or a `SavedModel`.

        If the task has `own` layers, these are the organisation's.
        """
        return self._build()

    @property
    def number(self) -> int:
        """How many models the task has committed; 0 means the initial model."""
        return self.committed.number

    @property
    def digest(self) -> str:
        """SHA-256 of the model's file, as on the ledger."""
        return self.committed.digest

    def __repr__(self) -> str:
        return f"Result({self.committed.task.id!r}, number={self.number}, digest={self.digest[:12]}…)"


def _number(value: float | None) -> str:
    return "-" if value is None else f"{value:.4f}" if isinstance(value, float) else str(value)


def _scores(ledger: FLLedger, task: Task) -> Scores:
    rounds = ledger.scores(task.id).rounds
    settled = [scored.settlement for scored in rounds if scored.settlement is not None]
    contributed, findings = contributions(task, settled), read_score_findings(ledger, task, settled)
    names = {member.msp_id: member.name for member in ledger.participants()}
    scores = [
        Score(
            names.get(msp_id, msp_id),
            msp_id,
            contributed.totals[msp_id].contribution,
            paid.total,
            paid.checking,
            findings.idle.get(msp_id),
        )
        for msp_id, paid in split_payments(task, rounds).items()
    ]
    return Scores(scores, contributed, task.id, [named(note, distinct(names), ids=False) for note in findings.notes])
