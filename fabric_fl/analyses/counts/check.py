"""Verify, before training, that the column histograms that scale a task's inputs are those the organisations sent.

These histograms are the initial counts, which an earlier task has committed.
"""

from __future__ import annotations

from fabric_fl.aggregation import digest, encode
from fabric_fl.analyses.counts.earlier_counts import counts_for
from fabric_fl.analyses.counts.task import totals_model
from fabric_fl.data import DataSpec
from fabric_fl.data.counts import join
from fabric_fl.learning import DataError
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.taskgroup import name_of
from fl_chaincode.records import Task


def require_counted(ledger: FLLedger, task: Task) -> None:
    """Check that the column histograms in a task's specification equal the result of its preliminary counting task.

    The histograms determine how numeric columns are scaled. The check recomputes the digest of the counting task's
    committed model from them. A task without histograms passes. One that has borrowed some must match their own task.

    Raises:
        DataError: The counts differ from the committed ones, or were never committed (FL-DATA-CONSTANTS).
        SchemaError: The task's `data` is malformed, or its scaling does not follow from its counts.
    """
    terms = DataSpec.from_text(task.data) if task.data is not None else None
    if terms is None or terms.counts is None:
        return
    counting = ledger.find_task(terms.counted or "")
    if counting is not None and counting.data == terms.uncounted.to_text():
        model = ledger.model(counting.id, 1)
        totals = join(terms.counts, terms.schema)
        expected = totals_model(totals, len(model.included), masked=counting.masking is not None)
        if digest(encode(expected)) == model.digest:
            return
    elif (
        counting is not None
        and name_of(counting) != task.id
        and counts_for(ledger, counting.id, terms.schema) == terms.counts
    ):
        require_counted(ledger, ledger.task(name_of(counting)))
        return
    raise DataError(
        f"the scaling of {task.id} does not match its initial counts",
        code="FL-DATA-CONSTANTS",
        remedy="Do not take part. Ask the creator to create the task again from the initial counts.",
    )
