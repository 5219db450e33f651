"""Which of a task's models is the best one, and whether they get worse instead of better."""

from __future__ import annotations

from dataclasses import dataclass

from fabric_fl.aggregation.millionths import CAP
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import in_words
from fabric_fl.ledger.status import ScoreBoard

_TIMES = 3
"""How many times the best loss before it a loss may be."""


@dataclass(frozen=True)
class BestModel:
    """The model with the lowest loss that the validators measured.

    Attributes:
        number: Which one.
        loss: The median of what they measured, in millionths.
        after: How many later models were measured; none of them is better.
    """

    number: int
    loss: int
    after: int

    def __str__(self) -> str:
        told = f"best: model {self.number} (loss {self.loss / 1e6:.4g})"
        if not self.after:
            return told
        return f"{told}; the {in_words(self.after)} after it {'was' if self.after == 1 else 'were'} worse"


def best_model(board: ScoreBoard) -> BestModel | None:
    """Return a task's best model; None where nobody has measured a loss."""
    losses = {
        scored.j: scored.settlement.metrics["loss"]
        for scored in board.rounds
        if scored.settlement is not None and "loss" in scored.settlement.metrics
    }
    if not losses:
        return None
    number = min(losses, key=lambda j: (losses[j], j))
    return BestModel(number, losses[number], sum(j > number for j in losses))


def number_to_use(ledger: FLLedger, task: str) -> int:
    """Return the number of the model that people should use: the best one, or the newest where nobody measured a loss.

    Raises:
        LedgerRefused: There is no such task.
    """
    best = None if kind_of(ledger.task(task).model.kind).answers else best_model(ledger.scores(task))
    return ledger.latest_model(task).j if best is None else best.number


def diverges(board: ScoreBoard) -> bool:
    """Return whether the newest settled model's loss is beyond all bounds, or far above the best one before it."""
    settled = [round_.settlement for round_ in board.rounds if round_.settlement is not None]
    losses = [settlement.metrics["loss"] for settlement in settled if "loss" in settlement.metrics]
    if not losses:
        return False
    *before, newest = losses
    return newest >= CAP or (bool(before) and newest > _TIMES * max(1, min(before)))
