"""Choose the random seeds of a job: secret ones for an organisation's own code, public ones for built-in training.

A seed that is derived from the ledger is public, so other members could subtract noise that was drawn from it.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from fabric_fl.learning.privacy.keys import secret_seed, seed_key
from fabric_fl.learning.trainer import training_seed
from fl_chaincode.records import Task


@dataclass(frozen=True)
class Seeds:
    """The seeds with which one organisation trains and evaluates in one task. A restart gives the same ones.

    In a masked task they depend on the model's number `j` and not on the round's `number`, so that a repeated round
    has the same seeds.

    Attributes:
        private: The folder with the organisation's secret; None for seeds that follow from the ledger.
    """

    task: Task
    msp_id: str
    private: Path | None

    @property
    def key(self) -> int | None:
        """The secret that makes the seeds of the global generators too long to be guessed; None for public seeds."""
        return None if self.private is None else seed_key(self.private, self.task.id)

    def training(self, j: int, number: int) -> int:
        """Return the 63-bit seed for training in round `number`, which produces model `j`."""
        if self.private is None:
            return training_seed(self.task.lot, self._step(j, number), self.msp_id)
        return secret_seed(self.private, "train", self.task.id, self._step(j, number))

    def evaluation(self, j: int, number: int) -> int:
        """Return the seed for all evaluations in round `number`, which produces model `j`."""
        return 0 if self.private is None else secret_seed(self.private, "evaluate", self.task.id, self._step(j, number))

    def _step(self, j: int, number: int) -> int:
        return number if self.task.masking is None else j
