"""Copy a user's own loader, so that reading it neither advances its generator nor shuffles its order."""

from __future__ import annotations

import io
import pickle
from types import FunctionType, ModuleType
from typing import Any

_LARGE = 2**24  # bytes


def copy_to_read(loader: Any) -> Any:
    """Return a copy that shares only code, tensors and large arrays with the loader; None if there is none.

    `deepcopy` would also copy large arrays, and so read a memory-mapped file into memory.
    """
    shared: list[Any] = []

    class Writer(pickle.Pickler):
        def persistent_id(self, part: Any) -> int | None:
            size = getattr(part, "nbytes", 0) if hasattr(type(part), "nbytes") else 0
            is_storage = callable(size)  # PyTorch would copy a tensor's storage once for each of its views.
            if isinstance(part, type | FunctionType | ModuleType) or is_storage or size > _LARGE:
                shared.append(part)
                return len(shared) - 1
            if hasattr(type(part), "__del__"):
                raise pickle.PicklingError("the end of a copy could close or delete what the original needs")
            return None

    class Reader(pickle.Unpickler):
        def persistent_load(self, place: int) -> Any:
            return shared[place]

    file = io.BytesIO()
    try:
        Writer(file).dump(loader)
        file.seek(0)
        return Reader(file).load()
    except Exception:  # noqa: BLE001 - The user's classes may raise anything.
        return None
