"""Records in groups that stay together: whatever is added up of them tells of whole groups."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.regression.design_matrix import Float64

Integers = npt.NDArray[np.int64]


def groups_of(values: Float64, least: int) -> Iterator[npt.NDArray[Any]]:
    """Yield the places of records that are alike, in groups of `least`; one of them may have nearly twice as many.

    Args:
        values: What is to be alike, `[records, features]`. Where they spread most, they are parted first.
        least: How many a group has.
    """
    left = [np.arange(len(values))]
    while left:
        places = left.pop()
        ends = np.arange(least, len(places) - least + 1, least)
        if not len(ends):
            if len(places):
                yield places
            continue
        widest = int(values[places].std(axis=0).argmax())
        places = places[values[places, widest].argsort(kind="stable")]
        sums = values[places, widest].cumsum()
        low, high = sums[ends - 1] / ends, (sums[-1] - sums[ends - 1]) / (len(places) - ends)
        end = ends[int((ends * (len(places) - ends) * (low - high) ** 2).argmax())]  # both sides are most alike
        left += [places[:end], places[end:]]


def alike(binned: Integers, answers: Float64, weights: Float64, least: int) -> tuple[Integers, Float64]:
    """Return records of which all in a group have the same bins and the same answer: those of their mean.

    Where most of a group lack a value, all of it does; so nothing is told but sums over whole groups.

    Args:
        binned: `[features, records]`; bin 0 stands for no value.
        answers: `[records]`.
        weights: How much each feature matters, `[features]`.
        least: How many records a group has.
    """
    spread = binned.std(axis=1)
    values = (binned * (weights / np.where(spread > 0, spread, 1))[:, np.newaxis]).T
    told, said = np.empty_like(binned), np.empty_like(answers)
    for places in groups_of(values, least):
        given = (binned[:, places] > 0).sum(axis=1)
        mean = np.rint(binned[:, places].sum(axis=1) / np.maximum(given, 1)).astype(np.int64)
        told[:, places] = np.where(2 * given >= len(places), mean, 0)[:, np.newaxis]
        said[places] = answers[places].mean()
    return told, said
