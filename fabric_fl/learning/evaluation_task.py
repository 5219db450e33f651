"""A task in which each organisation publishes how good another task's model is on its records, and nobody trains.

Metrics reach the ledger with a round's scores. So this task has one round, in which all send a zero, and its model is
that one number. Its `architecture` names the model that is measured. Commands that only list tasks load this module, so
it imports numpy late.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.model_kind import ModelKind
from fabric_fl.learning.registry import SUMS

if TYPE_CHECKING:
    from fabric_fl.learning.trainer import Trainer


@dataclass(frozen=True)
class EvaluatedModel:
    """The committed model that an evaluation measures: its task's ID, its number and its digest."""

    task: str
    number: int
    digest: str

    def to_text(self) -> str:
        """Return the JSON text for the ledger."""
        return json.dumps(asdict(self), sort_keys=True, separators=(",", ":"))

    @classmethod
    def from_text(cls, text: str) -> Self:
        """Parse the JSON text, which another organisation may have written.

        Raises:
            ModelError: It names no model (FL-MODEL-SHAPE).
        """
        try:
            fields = json.loads(text)
            return cls(str(fields["task"]), int(fields["number"]), str(fields["digest"]))
        except (ValueError, TypeError, LookupError, OverflowError, RecursionError) as error:
            raise ModelError("the task names no model to evaluate", code="FL-MODEL-SHAPE") from error


class EvaluationKind(ModelKind):
    """The kind of a task from `Participant.evaluate_everywhere`."""

    task: Mapping[str, Any] = {**SUMS, "rounds": 1, "budget": 0}
    everybody = True
    continues = False

    def adapter(self, trainer: Trainer, private: Path) -> Trainer:
        from fabric_fl.learning.measured_trainer import MeasuredTrainer

        return trainer if isinstance(trainer, MeasuredTrainer) else MeasuredTrainer(None, None)
