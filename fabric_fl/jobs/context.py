"""One organisation's part in one task: what its trainer and its validator share."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path

from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.jobs.journal import Journal
from fabric_fl.jobs.privacy_budget import Spending
from fabric_fl.learning import Trainer, TrainingTask
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.weights import Weights
from fabric_fl.models import CommittedModels
from fl_chaincode.records import Task

logger = logging.getLogger(__name__)

Observer = Callable[[str, str, int], None]


class PhaseTimer:
    """How long a phase has lasted here. No rule of the ledger looks at a clock: a process votes when it has waited.

    Args:
        seconds: how long a phase may last before this process votes.
    """

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._since: dict[tuple[object, ...], float] = {}

    def over(self, *phase: object) -> bool:
        """Return whether the phase has lasted longer than the patience, counted from the first time of asking."""
        return self.elapsed(*phase) >= self._seconds

    def elapsed(self, *phase: object) -> float:
        """Return for how many seconds the phase has lasted, counted from the first time of asking."""
        return time.monotonic() - self._since.setdefault(phase, time.monotonic())

    def forget(self, but: Collection[object] = ()) -> None:
        """Forget all phases but those of these rounds; called when a round ends, so that the memory stays small."""
        self._since = {phase: since for phase, since in self._since.items() if phase and phase[0] in but}


@dataclass
class JobContext:
    """The means of taking part: identity, ledger, journal, stores, trainer.

    Attributes:
        msp_id: the organisation.
        task: the task's specification.
        observer: called after each step as (step, task, round).
        accept: whether the organisation joins although it was told what speaks against the task: that its sums show
            somebody's update together with others, or that a rehearsal with noise was in vain.
        spending: its privacy budgets; None where the task takes nothing of them.
        private: the organisation's private folder; without it nobody compares this task with earlier ones.
        tell: is given what people should know at once.
        approval: the digest of what somebody of the organisation has approved, which joins with it.
    """

    msp_id: str
    task: Task
    ledger: FLLedger
    journal: Journal
    store: BlobStore
    reader: BlobReader
    trainer: Trainer
    observer: Observer
    accept: bool = False
    spending: Spending | None = None
    private: Path | None = None
    tell: Callable[[str], None] = logger.warning
    approval: str | None = None
    training: TrainingTask = field(init=False)
    models: CommittedModels = field(init=False)
    weights: Weights = field(init=False)

    def __post_init__(self) -> None:
        self.training = TrainingTask.from_spec(self.task)
        self.models = CommittedModels(self.ledger, self.reader, self.task)
        self.weights = Weights(self.ledger, self.task.id)

    def done(self, step: str, round_number: int) -> None:
        """Tell the observer, and the log, that a step is complete and durable."""
        logger.info("%s: %s round %d: %s", self.msp_id, self.task.id, round_number, step)
        self.observer(step, self.task.id, round_number)
