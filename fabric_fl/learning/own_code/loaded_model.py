"""Keep track of which committed weights a user's model object holds, if several results must share that object."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any
from weakref import WeakKeyDictionary

from fabric_fl.learning.nested_arrays.convert import leaves

_loads: WeakKeyDictionary[Any, int] = WeakKeyDictionary()


def note_load(model: Any) -> None:
    """Record that a model object has got other committed weights."""
    _set_loads(model, _count_loads(model) + 1)


@contextmanager
def ignoring_loads(model: Any) -> Iterator[None]:
    """Forget the loads in a block after which the model gets its earlier weights back."""
    count = _count_loads(model)
    try:
        yield
    finally:
        _set_loads(model, count)


class LoadedModel:
    """A committed model that is built on first use, and again if its object has since got other committed weights."""

    def __init__(self, build: Callable[[], Any]) -> None:
        self._build = build
        self._model: Any = None
        self._count: int | None = None

    def get(self) -> Any:
        """Return the model as an object of its library."""
        if self._count != _count_loads(self._model):
            self._model = self._build()
            self._count = _count_loads(self._model)
        return self._model


def _set_loads(model: Any, count: int) -> None:
    with suppress(TypeError):  # Plain arrays cannot be keys, and are always copied.
        _loads[_first_member(model)] = count


def _count_loads(model: Any) -> int:
    with suppress(TypeError):
        return _loads.get(_first_member(model), 0)
    return 0


def _first_member(model: Any) -> Any:
    """Return the model itself, or the one that stands for a list or dict of models."""
    return next((member for _, member in leaves(model)), None)
