"""Count how often a model object that a result holds gets other weights."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any
from weakref import finalize

from fabric_fl.learning.nested_arrays.convert import leaves


@dataclass
class Loads:
    """How often an object has got other weights.

    Attributes:
        shared_as: If results share it because it has no copy, the digest of the model that it was last given for.
        is_in_loop: Whether a loop over `rounds` is training it.
    """

    count: int = 0
    shared_as: str | None = None
    is_in_loop: bool = False


_loads: dict[int, Loads] = {}
"""The loads of each object that a result has, by its identity: its `==` may compare elementwise, as a tensor's does."""


def note_sharing(model: Any, digest: str) -> bool:
    """Record that a result gets a user's own object, which has no copy; return whether one of another model has it."""
    loads = loads_of(model)
    earlier, loads.shared_as = loads.shared_as, digest
    return earlier not in (None, digest)


def note_load(model: Any) -> None:
    """Record that a model object has got other committed weights, if a result has it."""
    if loads := _loads.get(id(_first_member(model))):
        loads.count += 1


@contextmanager
def ignoring_loads(model: Any) -> Iterator[None]:
    """Forget the loads in a block after which the model gets its earlier weights back."""
    loads = _loads.get(id(_first_member(model)), Loads())
    count = loads.count
    try:
        yield
    finally:
        loads.count = count


@contextmanager
def used_by_loop(model: Any) -> Iterator[None]:
    """Let a result keep its object during a loop over `rounds`, whose body may train it as `result.model`."""
    loads = _loads.get(id(_first_member(model)), Loads())
    loads.is_in_loop = True
    try:
        yield
    finally:
        loads.is_in_loop = False
        loads.count += 1


def loads_of(model: Any) -> Loads:
    """Return the loads of an object, which are counted from now on."""
    member = _first_member(model)
    if id(member) not in _loads:
        with suppress(TypeError):  # The user's class may allow no weak reference.
            finalize(member, _loads.pop, id(member), None)
            _loads[id(member)] = Loads()
    return _loads.get(id(member), Loads())


def _first_member(model: Any) -> Any:
    """Return the model itself, or the one that stands for a list or dict of models."""
    return next((member for _, member in leaves(model)), None)
