"""Store a model's "local" arrays, which each organisation trains but never sends, so that they survive a restart.

They are saved in the organisation's private folder after each round, under the number of the model that it trained.
Their initial values have the number 0, so that the first round can be repeated, too.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from io import BytesIO
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.aggregation import Tensors
from fabric_fl.aggregation.tensors import without_index
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.local_state import LocalState
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.architecture import KIND, Architecture
from fabric_fl.learning.own_code.roles import Part, Role
from fl_chaincode.records import Task
from fl_device.npz import LOADING


class LocalArrays:
    """The local arrays that a user's `fit` has changed, by their positions in the model.

    A `LocalState` holds only finite float32 values. So each array is stored as the bytes of its .npy file, read as
    16-bit integers, which float32 holds exactly. That preserves any type.

    Args:
        state: The store in the private folder; None to store nothing.
    """

    is_read_only = False

    def __init__(self, state: LocalState | None) -> None:
        self._state = state

    def stored(self, before: int | None = None) -> dict[int, Array]:
        """Return the arrays after the newest round, or after the newest one that trained a model below `before`."""
        newest = None if self._state is None else self._state.newest(before)
        with LOADING:
            return {
                int(without_index(name)): np.load(BytesIO(values.astype("<u2").tobytes()), allow_pickle=False)
                for name, values in (() if newest is None else newest[1].items())
            }

    def initial(self, parts: Sequence[Part]) -> dict[int, Array]:
        """Return copies of a model's local arrays before `fit`, for `save`; none once any are stored."""
        local = {place: part for place, part in enumerate(parts) if part.role is Role.LOCAL}
        if not local or self._state is None or self._state.numbers():
            return {}
        return {place: np.array(as_array(part.value)) for place, part in local.items()}

    def save(self, number: int, parts: Sequence[Part], changed: Collection[int], initial: Mapping[int, Array]) -> None:
        """Store, for the round of model `number`, the arrays that have changed, now or before a restart."""
        if self._state is not None and not self.is_read_only and (places := sorted({*changed, *self.stored()})):
            if initial:
                self._state.save(0, _packed({place: initial[place] for place in places}))
            self._state.save(number, _packed({place: parts[place].value for place in places}))


def local_array_store(private: Path, task: str) -> LocalState:
    """Return the store, in the private folder, of the organisation's local arrays for a task."""
    return LocalState(private / task / "local")


def tasks_with_local_arrays(private: Path) -> list[str]:
    """Return the IDs of the tasks for which the private folder holds local arrays."""
    return sorted({path.parents[1].name for path in private.glob("*/local/*.safetensors")})


def inherit_local_arrays(task: Task, earlier: Task, number: int, private: Path) -> None:
    """Begin a task with the local arrays of model `number` of an earlier task, or else its newest, if they fit."""
    state = local_array_store(private, earlier.id)
    stored = state.newest(before=number + 1) or state.newest()
    if stored is None or task.model.kind != KIND:
        return
    if Architecture.from_text(task.model.architecture) == Architecture.from_text(earlier.model.architecture):
        local_array_store(private, task.id).save(0, stored[1])


def _packed(arrays: Mapping[int, Any]) -> Tensors:
    return Tensors.in_order((f"{place}", _as_integers(array)) for place, array in arrays.items())


def _as_integers(array: Any) -> Array:
    file = BytesIO()
    np.save(file, as_array(array), allow_pickle=False)
    return np.frombuffer(file.getvalue() + bytes(file.tell() % 2), "<u2")
