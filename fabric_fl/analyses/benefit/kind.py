"""The `ModelKind` of the benefit, through which the core takes part in it.

Commands that only list tasks load this module, so each method imports what it needs itself.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fabric_fl.analyses.jobs.auxiliary_kinds import TotalsKind
from fabric_fl.learning.registry import MASKED_SUMS

if TYPE_CHECKING:
    import threading

    from fabric_fl.aggregation import ModelBlob
    from fabric_fl.analyses.report import Report
    from fabric_fl.jobs.context import Participation
    from fabric_fl.learning.trainer import Trainer, TrainingTask


class BenefitKind(TotalsKind):
    """The task after training, which sums the held-out errors of the global model and of locally trained ones."""

    task: Mapping[str, Any] = {**MASKED_SUMS, "rounds": 1, "budget": 0}
    holds_out = False

    def adapter(self, trainer: Trainer, private: Path) -> Trainer:
        from fabric_fl.analyses.benefit.trainer import BenefitTrainer

        return BenefitTrainer(trainer, private)

    def results(self, task: TrainingTask, model: ModelBlob) -> Report:
        from fabric_fl.analyses.benefit.trainer import benefit_report

        return benefit_report(task, model)

    def take_part(self, part: Participation, task: str) -> str:
        """Take part in a finished task's benefit, and return its summary; "" if the task has none."""
        from fabric_fl.analyses.benefit.job import benefit

        return benefit(part, task)

    def report(self, part: Participation, task: str, stop: threading.Event | None) -> None:
        """Take part in a finished task's benefit, and show the user its summary, or why it has failed."""
        from fabric_fl.analyses.benefit.job import report_benefit

        report_benefit(part, task, stop)
