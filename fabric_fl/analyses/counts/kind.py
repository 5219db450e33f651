"""The `ModelKind` of the initial counts, through which the core creates and checks them.

Commands that only list tasks load this module, so each method imports what it needs itself.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fabric_fl.analyses.jobs.auxiliary_kinds import TotalsKind
from fabric_fl.analyses.registry import planned_analysis
from fabric_fl.learning.model_kind import AnalysisHooks
from fabric_fl.learning.registry import SUMS

if TYPE_CHECKING:
    from fabric_fl.blobs import BlobReader, BlobStore
    from fabric_fl.learning.trainer import Trainer
    from fabric_fl.ledger import FLLedger
    from fabric_fl.tasks.taskfile import TaskDraft
    from fl_chaincode.records import Task


class CountsKind(TotalsKind):
    """The task before the main task, which sums a histogram of each column over all organisations (initial counts)."""

    task: Mapping[str, Any] = {
        **SUMS,
        "rounds": 1,
        "quantisation": {"f": 10, "bound": 1 << 30},  # so that one element can hold a count of 2^20 rows
        "scoring": {"rule": "none"},
        "budget": 0,
    }
    is_counting = True
    hooks = AnalysisHooks(analysis=planned_analysis)

    def adapter(self, trainer: Trainer, private: Path) -> Trainer:
        from fabric_fl.analyses.counts.task import CountsTrainer

        return CountsTrainer(trainer, private)

    def count_data(self, ledger: FLLedger, store: BlobStore, reader: BlobReader, draft: TaskDraft) -> TaskDraft | None:
        """Return a draft with its initial counts; None until these are committed."""
        from fabric_fl.analyses.counts.creation import count_data

        return count_data(ledger, store, reader, draft)

    def require_counted(self, ledger: FLLedger, task: Task) -> None:
        """Raise an error unless a task's initial counts are those that were committed."""
        from fabric_fl.analyses.counts.check import require_counted

        require_counted(ledger, task)
