"""Keep a training task's initial counts from revealing one member's totals, without asking anybody.

Counts of three members, subtracted from those of four, are the fourth one's if the records are the same. Nobody can
know that before they count. So such a task is scaled by earlier counts of its columns. If there are none, the columns
that earlier tasks have summed are not counted again, and their plausible ranges scale them.
"""

from __future__ import annotations

from dataclasses import replace

from fabric_fl.data import DataSpec, Schema
from fabric_fl.data.counts import Counts, width
from fabric_fl.data.schema import Column, Number
from fabric_fl.disclosure.sums.masked_weights import MaskedTasks, is_analysis
from fabric_fl.disclosure.sums.populations import may_share_people, shared_columns
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.taskgroup import counted_task
from fabric_fl.reporting.model_quality import terms_of
from fl_chaincode.records import MASKING, MaskingSpec, Task


def subtractable_tasks(ledger: FLLedger, counting: Task) -> list[Task]:
    """Return the tasks whose sums could be subtracted from these counts, if that reveals any totals."""
    known, is_plain = MaskedTasks(ledger), counting.masking is None
    singles = MaskingSpec(len(counting.trainers), MASKING, tuple(zip(counting.trainers)))
    shown = known.exposed(replace(counting, masking=counting.masking or singles))
    if all(is_plain and case.member in counting.trainers for case in shown):  # A plain trainer shows its own anyway.
        return []
    return [other for other in known.tasks if is_analysis(other) and may_share_people(counting, other)]


def columns_to_leave_out(terms: DataSpec, others: list[Task]) -> set[str]:
    """Return the columns that must not be counted beside these tasks. A policy and a population allow no part."""
    names = {column.name for column in terms.schema.columns}
    if others and (terms.policy is not None or terms.population is not None):
        return names
    return set[str]().union(*(shared_columns(names, other) for other in others))


def with_earlier_counts(ledger: FLLedger, terms: DataSpec, others: list[Task]) -> DataSpec | None:
    """Return `terms` with the counts of the first of these tasks that has all numbers to be scaled; else None."""
    needed = [column.name for column in terms.schema.columns] if terms.policy else terms.schema.unscaled
    for other in others:
        counts = counts_for(ledger, other.id, terms.schema)
        if counts is not None and any(map(any, counts.values())) and all(any(counts[name]) for name in needed):
            return replace(terms, counts=counts, counted=other.id)
    return None


def counts_for(ledger: FLLedger, counting: str, schema: Schema) -> Counts | None:
    """Return earlier counts for another schema, with zeros for each column that was not counted in the same bins.

    They are read from the task that they were counted for. None means that there is no such task.
    """
    main = ledger.find_task(counted_task(counting))
    earlier = None if main is None else terms_of(main.data)
    if earlier is None or earlier.counts is None or earlier.counted != counting:
        return None
    counted = {_bins(column): earlier.counts[column.name] for column in earlier.schema.columns}
    return {column.name: counted.get(_bins(column), (0,) * width(column)) for column in schema.columns}


def _bins(column: Column) -> tuple[object, ...]:
    cells = (column.low, column.high, column.unit) if isinstance(column, Number) else tuple(column.answers)
    return column.name, type(column), width(column), cells
