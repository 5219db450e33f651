"""Nested lists, tuples and dicts of arrays as a `ModelLibrary`. It takes whatever no other library recognises."""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.nested_arrays import tree
from fabric_fl.learning.nested_arrays.convert import dotted_path
from fabric_fl.learning.own_code.accounting import names_of
from fabric_fl.learning.own_code.array_weights import ArrayLibrary, ArrayWeights
from fabric_fl.learning.own_code.roles import Role, matching
from fabric_fl.learning.own_code.weights import Weights
from fabric_fl.learning.tff.unwrap import is_from
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)


class NestedArrays(ArrayLibrary):
    """Models that are nested arrays, such as a JAX pytree, and data that are arrays or data frames."""

    def is_model(self, thing: Any) -> bool:
        return (
            isinstance(thing, Mapping | list | tuple) or tree.is_jax_object(thing) or bool(getattr(thing, "shape", ()))
        )

    def arrays(self, model: Any) -> dict[str, Any]:
        return {leaf.name: leaf.value for leaf in tree.arrays_in(model)}

    def with_arrays(self, model: Any, arrays: Mapping[str, Any]) -> Any:
        """Return a new tree, so that the user's is never changed."""
        return tree.with_arrays(model, arrays)

    def weights(self, model: Any) -> Weights:
        return _TreeWeights(model, self)

    def count(self, data: Any) -> int | None:
        if isinstance(shape := getattr(data, "shape", None), tuple) or is_from(shape, "tensorflow"):
            return next(map(int, tuple(shape or ())), None)
        return super().count(data)

    def select(self, data: Any, rows: Array, is_held_out: bool) -> Any:
        if isinstance(data, list):
            return [data[row] for row in rows]
        if hasattr(data, "iloc"):
            return data.iloc[rows]
        if is_from(data, "datasets"):  # of Hugging Face
            return data.select(rows)
        if is_from(data, "tensorflow") and hasattr(data, "shape"):
            return sys.modules["tensorflow"].gather(data, rows)
        return data[rows] if hasattr(data, "shape") and hasattr(data, "__getitem__") else None


class _TreeWeights(ArrayWeights):
    """The weights of a tree, in which an optimizer's state is not averaged in silence.

    Beside a JAX object, such as a `TrainState`, that state is local. Plain lists and dicts only get a warning, because
    existing tasks average all of their arrays.
    """

    def __init__(self, model: Any, library: ArrayLibrary) -> None:
        self._states: dict[str, str] = {}  # the path of the optimizer's state, by the name of each of its arrays
        super().__init__(model, library)
        leaves = list(tree.arrays_in(model))
        self._states = {leaf.name: leaf.optimizer for leaf in leaves if leaf.optimizer is not None}
        if any(leaf.is_in_object for leaf in leaves):
            # A `TrainState` counts its steps beside the state, and only what is local survives a restart.
            steps = {dotted_path(path.rpartition(".")[0], "step") for path in self._states.values()}
            local = {
                *self._states,
                *(part.name for part in self.parts if part.is_scalar_counter and part.name in steps),
            }
            self.parts = [part._replace(role=Role.LOCAL) if part.name in local else part for part in self.parts]
            super().choose_roles({})

    def choose_roles(self, chosen: Mapping[str, Sequence[str]]) -> None:
        """Apply the creator's patterns, and warn if an optimizer's state is sent although they do not name it."""
        super().choose_roles(chosen)
        named = {place for patterns in chosen.values() for each in patterns for place in matching(self.parts, each)}
        state = [part for place, part in enumerate(self.parts) if part.name in self._states and place not in named]
        if sent := [part for part in state if part.is_sent]:
            # A pattern does not select a counter, which must survive a restart together with the moments.
            paths = ((part, self._states[part.name]) for part in state)
            patterns = (
                part.name if part.is_scalar_counter or part.name == at else dotted_path(at, "*") for part, at in paths
            )
            warn(
                logger,
                "FL-WARN-OPTIMIZER-STATE",
                "the task averages an optimizer's state: %s. To keep it in each organisation, the creator passes "
                "`weights_of(model, local=%s)` for a new task. If averaging is intended, `send=` says so",
                names_of(sent),
                json.dumps(list(dict.fromkeys(patterns))),
            )
