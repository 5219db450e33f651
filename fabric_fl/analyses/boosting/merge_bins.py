"""Merge small histogram bins with their neighbours, so that no sum discloses individuals."""

from __future__ import annotations

import numpy as np

from fabric_fl.analyses.encoding import Integers


def merge_small_bins(histograms: Integers, least: int) -> Integers:
    """Merge neighbouring bins until each has enough records, and put each merged sum in the bin nearest its mean.

    That mean is the mean bin index of the merged records; their other bins become 0. Leftover records at the end join
    the last merged bin. If a histogram has fewer than `least` records in all, they all go into bin 0.

    Args:
        histograms: Sums per bin, `[…, bins, sums]`, where the third sum is the bin's number of records.
        least: Minimum number of records in a bin that is not empty.
    """
    if least <= 1:
        return histograms
    rows = histograms.reshape(-1, *histograms.shape[-2:])
    merged = np.zeros_like(rows)
    group, index_sums = np.zeros_like(rows[:, 0]), np.zeros(len(rows), np.int64)  # running sums of merged bins
    last = np.zeros(len(rows), np.int64)
    for index in range(rows.shape[1]):
        group += rows[:, index]
        index_sums += index * rows[:, index, 2]
        enough = np.flatnonzero(group[:, 2] >= least)
        count = group[enough, 2]
        last[enough] = (2 * index_sums[enough] + count) // (2 * count)
        merged[enough, last[enough]] += group[enough]
        group[enough], index_sums[enough] = 0, 0
    merged[np.arange(len(rows)), last] += group
    return merged.reshape(histograms.shape)
