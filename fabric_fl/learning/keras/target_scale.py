"""Warn of a regression whose target is far larger than what a new network predicts."""

from __future__ import annotations

import logging
from numbers import Real
from typing import Any

import numpy as np

from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

_LARGE = 100
_SAMPLE = 1000


def warn_of_large_target(loss: Any, labels: Any) -> None:
    """Warn if the labels are large numbers, unless the loss, a name or an object, takes them as classes."""
    is_list = isinstance(labels, list) and all(isinstance(label, Real) for label in labels[:_SAMPLE])
    if "crossentropy" in str(loss).lower() or not (is_list or hasattr(labels, "shape")):
        return
    sample = np.asarray(labels[:_SAMPLE])
    if sample.dtype.kind in "fiu" and (size := float(np.abs(sample).mean())) > _LARGE:
        warn(
            logger,
            "FL-WARN-UNSCALED",
            "Your target's values are about %s in size. Optimizers such as Adam then learn very slowly, and SGD often "
            "diverges. Divide the target by a number on which all organisations agree, so that it is about 1.",
            f"{size:,.0f}",
        )
