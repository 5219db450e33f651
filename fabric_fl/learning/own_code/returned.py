"""Recognise weights in the return value of a user's training function `fit`.

`fit` normally trains its model in place, but the caller also loads a returned model or list of weights. Weights in any
other form are ignored, which deserves a warning.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from math import prod
from typing import Any

import numpy as np

from fabric_fl.learning.nested_arrays.convert import as_array, leaves
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)


def is_list_like(returned: Any, arrays: Callable[[], Sequence[Any]]) -> bool:
    """Return whether `fit` has returned a list with one array for each of the model's `arrays`, in their shapes."""
    if not isinstance(returned, list | tuple) or not all(hasattr(item, "shape") for item in returned):
        return False
    return bool(returned) and list(map(_shape, returned)) == list(map(_shape, arrays()))


class IgnoredWeightsCheck:
    """Warns once if `fit` returns weights in a form that is not taken, such as a checkpoint with further entries."""

    def __init__(self) -> None:
        self._has_warned = False

    def note(self, returned: Any, own: Sequence[Any], model_class: type) -> None:
        """Warn if `returned` has an array in the shape of the model's largest weight, but with other values.

        Only the largest shape is tested, because a metric or history is unlikely to have it by chance.

        Args:
            returned: What `fit` has returned.
            own: The model's arrays that `fit` trains.
            model_class: The library's base class of models, whose `parameters` or `weights` are searched, too.
        """
        if self._has_warned or not isinstance(returned, dict | list | tuple) or not own:
            return
        largest = max(map(_shape, own), key=prod)
        candidates = [
            array
            for _, leaf in leaves(returned)
            for array in (_weights_in(leaf) if isinstance(leaf, model_class) else [leaf])
            if largest and _shape(array) == largest
        ]
        alike = [array for array in own if _shape(array) == largest]
        is_own = any(np.array_equal(as_array(given), as_array(array)) for given in candidates for array in alike)
        if candidates and not is_own:
            self._has_warned = True
            warn(
                logger,
                "FL-WARN-NOT-SENT",
                "`fit` has returned weights inside a %s, where they are ignored: the model that it was given is sent. "
                "To send them, return only the model or its weights",
                type(returned).__name__,
            )


def _weights_in(model: Any) -> list[Any]:
    return list(model.parameters() if hasattr(model, "parameters") else model.weights)


def _shape(array: Any) -> tuple[int, ...]:
    return tuple(getattr(array, "shape", None) or ())
