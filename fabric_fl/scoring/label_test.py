"""Test whether the global model predicts a validator's held-out labels better than it would predict them shuffled.

Scores cannot tell a site with unusual records from one with shuffled labels, because both harm the others' loss. But
the model still tells the first one's records apart. The statistic is the covariance of predictions and labels, in
standard deviations of its value over all permutations of the labels.
"""

from __future__ import annotations

from math import sqrt
from typing import NamedTuple

import numpy as np

from fabric_fl.aggregation.tensors import Array

_CLEAR = 0.35
"""The correlation from which a model clearly predicts the labels."""

_BEYOND_CHANCE, _WITHIN_CHANCE, _MARGIN = 3.1, 2.3, 2.0
"""In standard deviations. Labels count as unrelated only if they also miss a `_CLEAR` correlation by the margin."""

_FEWEST = 15
"""The records needed beside those with the commonest label. With fewer, a rare outcome could fail by chance."""

_MOST_OUTPUTS, _ATTEMPTS = 1000, 3


class Agreement(NamedTuple):
    """How far predictions agree with the labels of so many `records`, in standard `deviations` of shuffled labels."""

    deviations: float
    records: int


def agreement(predictions: Array, labels: Array) -> Agreement | None:
    """Return how well a model's outputs fit labels or class numbers; None if these allow no test."""
    count = len(labels)
    if count < 2 * _FEWEST or labels.dtype.kind not in "biuf" or predictions.size > count * _MOST_OUTPUTS:
        return None
    outputs, targets = (np.asarray(each, np.float64).reshape(count, -1) for each in (predictions, labels))
    if count - np.unique(targets, axis=0, return_counts=True)[1].max() < _FEWEST:
        return None
    if targets.shape[1] == 1 < outputs.shape[1]:
        targets = (targets == np.arange(outputs.shape[1])).astype(np.float64)
    if targets.shape != outputs.shape or not (np.isfinite(outputs).all() and np.isfinite(targets).all()):
        return None
    outputs, targets = outputs - outputs.mean(axis=0), targets - targets.mean(axis=0)
    variance = np.sum((outputs.T @ outputs) * (targets.T @ targets)) / (count - 1)
    return Agreement(float(np.sum(outputs * targets) / sqrt(variance)), count) if variance > 0 else None


class LabelTest:
    """A validator's verdict on its labels. What one model has shown of them holds for the later ones."""

    def __init__(self) -> None:
        self._is_passed = self._has_beaten_chance = False
        self._untested = 0  # models that have allowed no test

    @property
    def is_due(self) -> bool:
        """Whether a further model's predictions could change the verdict."""
        return not self._is_passed and self._untested < _ATTEMPTS

    def verdict(self, found: Agreement | None) -> bool | None:
        """Return True if the labels are clearly predicted, False if they look shuffled, and otherwise None."""
        if found is None:
            self._untested += 1
        else:
            clear = _CLEAR * sqrt(found.records)
            self._has_beaten_chance |= found.deviations >= _BEYOND_CHANCE
            self._is_passed |= found.deviations >= max(clear, _BEYOND_CHANCE)
            if not self._has_beaten_chance and found.deviations < min(_WITHIN_CHANCE, clear - _MARGIN):
                return False
        return self._is_passed or None
