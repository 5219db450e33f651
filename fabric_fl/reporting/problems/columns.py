"""The problem that members' DataFrames have the same columns in different orders.

A simulation compares the DataFrames themselves. Separate jobs compare the checksums that validators publish.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from fabric_fl.aggregation.millionths import COLUMN_ORDER, COLUMN_SET
from fabric_fl.ledger.display_names import all_of
from fabric_fl.reporting.problems.evidence import Evidence
from fabric_fl.reporting.problems.problem import TaskProblem

_ADVICE = (
    "A model takes columns by position, so this mixes them up, unless the training code selects them by name. Select "
    "the columns in the same order everywhere, as in table[columns], and restart the job while the task runs."
)


def column_order(evidence: Evidence) -> Iterator[TaskProblem]:
    """Yield a problem for the members whose order of columns is not that of most members with the same columns."""
    newest = {opening.organisation: opening for opening in sorted(evidence.openings, key=lambda each: each.round)}
    by_set: dict[int, dict[int, list[str]]] = defaultdict(lambda: defaultdict(list))
    for member, opening in sorted(newest.items()):
        if {COLUMN_SET, COLUMN_ORDER} <= opening.metrics.keys():
            by_set[opening.metrics[COLUMN_SET]][opening.metrics[COLUMN_ORDER]].append(member)
    for orders in by_set.values():
        most, *others = sorted(orders.values(), key=len, reverse=True)
        if not others:
            continue
        members = sorted(member for group in others for member in group)
        if len(most) == len(others[0]):  # No order is the usual one.
            members = sorted((*most, *members))
            finding = "The DataFrames of " + all_of(members) + " have the same columns in different orders."
        else:
            has = " has" if len(members) == 1 else " have"
            finding = all_of(members) + f"{has} the same columns as " + all_of(most) + ", but in another order."
        yield TaskProblem("column-order", tuple(members), finding, _ADVICE)
