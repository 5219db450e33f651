"""The problem that members' DataFrames have the same columns in different orders.

A simulation compares the DataFrames themselves. Separate jobs compare the checksums that they publish, which were
among the validators' metrics up to 0.10.0.
"""

from __future__ import annotations

from collections.abc import Iterator

from fabric_fl.aggregation.millionths import COLUMN_ORDER, COLUMN_SET
from fabric_fl.ledger.column_orders import other_orders
from fabric_fl.reporting.problems.evidence import Evidence
from fabric_fl.reporting.problems.problem import TaskProblem
from fl_chaincode.records import ColumnOrder

_ADVICE = (
    "A model takes columns by position, so this mixes them up, unless the training code selects them by name. Select "
    "the columns in the same order everywhere, as in table[columns], and restart the job while the task runs."
)


def column_order(evidence: Evidence) -> Iterator[TaskProblem]:
    """Yield a problem for the members whose order of columns is not that of most members with the same columns."""
    earlier = {
        each.organisation: ColumnOrder(
            each.task, each.organisation, each.metrics[COLUMN_SET], each.metrics[COLUMN_ORDER]
        )
        for each in sorted(evidence.openings, key=lambda opening: opening.round)
        if {COLUMN_SET, COLUMN_ORDER} <= each.metrics.keys()
    }
    for other in other_orders(evidence.column_orders or earlier.values()):
        yield TaskProblem("column-order", other.members, other.finding, _ADVICE)
