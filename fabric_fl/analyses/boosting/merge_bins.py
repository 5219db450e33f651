"""Ranges of a number with so few records that their sums would tell of single people count with their neighbours."""

from __future__ import annotations

import numpy as np

from fabric_fl.analyses.encoding import Integers


def joined(histograms: Integers, least: int) -> Integers:
    """Join neighbouring bins until each has enough records; they are told in the bin nearest to their mean.

    Args:
        histograms: `[…, bins, sums]`, of which the third sum is the number of records.
        least: How many a bin has, if it has any.
    """
    if least <= 1:
        return histograms
    rows = histograms.reshape(-1, *histograms.shape[-2:])
    told = np.zeros_like(rows)
    group, places = np.zeros_like(rows[:, 0]), np.zeros(len(rows), np.int64)  # sums, and the sum of the bins' numbers
    last = np.zeros(len(rows), np.int64)
    for place in range(rows.shape[1]):
        group += rows[:, place]
        places += place * rows[:, place, 2]
        enough = np.flatnonzero(group[:, 2] >= least)
        count = group[enough, 2]
        last[enough] = (2 * places[enough] + count) // (2 * count)
        told[enough, last[enough]] += group[enough]
        group[enough], places[enough] = 0, 0
    told[np.arange(len(rows)), last] += group
    return told.reshape(histograms.shape)
