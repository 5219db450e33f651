"""Microaggregation: replace similar records by their group's mean, so that every sum covers whole groups."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.data.values import Mask

Integers = npt.NDArray[np.int64]


def groups_of(values: Float64, least: int, people: Integers | None = None) -> Iterator[npt.NDArray[Any]]:
    """Divide records into groups of `least` similar ones, and yield each group's record indices.

    The remainder joins one of the groups. Fewer than `least` records in all form a single group.

    Args:
        values: Values by which similarity is measured, `[records, features]`. Each split is on the feature with the
            largest standard deviation.
        least: Minimum size of a group.
        people: Each record's person, `[records]`. If given, each group has records of at least `least` people.
    """
    pending = [np.arange(len(values))]
    while pending:
        indices = pending.pop()
        ends = np.arange(least, len(indices) - least + 1, least)
        if not len(ends):
            if len(indices):
                yield indices
            continue
        widest = int(values[indices].std(axis=0).argmax())
        indices = indices[values[indices, widest].argsort(kind="stable")]
        if people is not None:
            ends = ends[_splits_with_enough_people(people[indices], ends, least)]
            if not len(ends):
                yield indices
                continue
        sums = values[indices, widest].cumsum()
        low, high = sums[ends - 1] / ends, (sums[-1] - sums[ends - 1]) / (len(indices) - ends)
        end = ends[int((ends * (len(indices) - ends) * (low - high) ** 2).argmax())]  # least variance within the sides
        pending += [indices[:end], indices[end:]]


def _splits_with_enough_people(people: Integers, ends: Integers, least: int) -> Mask:
    """Return a mask of the `ends` at which a list of records splits into two sides of at least `least` people each."""
    first, from_last = (np.sort(np.unique(order, return_index=True)[1]) for order in (people, people[::-1]))
    before, after = np.searchsorted(first, ends), np.searchsorted(from_last, len(people) - ends)
    return np.asarray((before >= least) & (after >= least))


def microaggregate(
    binned: Integers, outcomes: Float64, weights: Float64, least: int, people: Integers | None = None
) -> tuple[Integers, Float64]:
    """Return the bins and outcomes with each record's values replaced by the mean of its group.

    If most of a group lack a value, the whole group lacks it. So only sums over whole groups are revealed.

    Args:
        binned: Bin of each record, `[features, records]`; bin 0 holds missing values.
        outcomes: Outcomes, `[records]`.
        weights: Importance of each feature, `[features]`.
        least: Minimum number of records in a group.
        people: Each record's person, `[records]`. If given, `least` is the minimum number of people in a group.
    """
    spread = binned.std(axis=1)
    values = (binned * (weights / np.where(spread > 0, spread, 1))[:, np.newaxis]).T
    group_bins, group_answers = np.empty_like(binned), np.empty_like(outcomes)
    for indices in groups_of(values, least, people):
        given = (binned[:, indices] > 0).sum(axis=1)
        mean = np.rint(binned[:, indices].sum(axis=1) / np.maximum(given, 1)).astype(np.int64)
        group_bins[:, indices] = np.where(2 * given >= len(indices), mean, 0)[:, np.newaxis]
        group_answers[indices] = outcomes[indices].mean()
    return group_bins, group_answers
