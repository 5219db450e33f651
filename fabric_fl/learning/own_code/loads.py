"""Count how often a model object that a result holds gets other weights."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any
from weakref import finalize

from fabric_fl.learning.nested_arrays.convert import leaves


@dataclass
class Loads:
    """How often an object has got other weights.

    Attributes:
        shared_as: If results share it because it has no copy, the digest of the model that it was last given for.
        held: The count before each running job that uses it. A result that has seen one of these keeps the object.
    """

    count: int = 0
    shared_as: str | None = None
    held: list[int] = field(default_factory=list)


_loads: dict[int, Loads] = {}
"""The loads of each object that a result has, by its identity: its `==` may compare elementwise, as a tensor's does."""

_job: ContextVar[tuple[set[int], ExitStack]] = ContextVar("job")
"""The objects of earlier results that this thread's job has not loaded yet, and its holds on the others."""


def note_sharing(model: Any, digest: str) -> bool:
    """Record that a result gets a user's own object, which has no copy; return whether one of another model has it."""
    loads = loads_of(model)
    earlier, loads.shared_as = loads.shared_as, digest
    return earlier not in (None, digest)


def note_load(model: Any) -> None:
    """Record that a model object has got other committed weights, if a result has it."""
    key = _key_of(model)
    if loads := _loads.get(key):
        unused, holds = _job.get((set(), ExitStack()))
        if key in unused:
            unused.remove(key)
            holds.enter_context(_holding(loads))
        loads.count += 1


@contextmanager
def ignoring_loads(model: Any) -> Iterator[None]:
    """Forget the loads in a block after which the model gets its earlier weights back."""
    loads = _loads.get(_key_of(model), Loads())
    count = loads.count
    try:
        yield
    finally:
        loads.count = count


@contextmanager
def running_job() -> Iterator[None]:
    """Let earlier results keep their objects until a job ends, whose `fit` may train one as `result.model`."""
    with ExitStack() as holds:
        holds.callback(_job.reset, _job.set((set(_loads), holds)))
        yield


@contextmanager
def used_by_loop(model: Any) -> Iterator[None]:
    """Let a result keep its object during a loop over `rounds`, whose body may train it as `result.model`."""
    loads = _loads.get(_key_of(model), Loads())
    with _holding(loads):
        loads.count += 1
        yield


@contextmanager
def _holding(loads: Loads) -> Iterator[None]:
    loads.held.append(count := loads.count)
    try:
        yield
    finally:
        loads.held.remove(count)


def loads_of(model: Any) -> Loads:
    """Return the loads of an object, which are counted from now on."""
    loads = _loads.get(_key_of(model), Loads())
    for _, member in leaves(model):
        if id(member) not in _loads:
            with suppress(TypeError):  # The user's class may allow no weak reference.
                finalize(member, _loads.pop, id(member), None)
                _loads[id(member)] = loads
    return loads


def _key_of(model: Any) -> int:
    """Return the identity of the model, or of the one that stands for a list or dict of models.

    A frozen one does not stand for the others, because a user's function may put one backbone into each new model.
    """
    members = [member for _, member in leaves(model)]
    keys = [id(member) for member in [each for each in members if not _is_frozen(each)] or members]
    return next((key for key in keys if key in _loads), 0)


def _is_frozen(member: Any) -> bool:
    if hasattr(type(member), "trainable_weights"):  # Keras
        return not member.trainable_weights
    if hasattr(type(member), "requires_grad_") and hasattr(type(member), "parameters"):  # a PyTorch module
        return not any(parameter.requires_grad for parameter in member.parameters())
    return False
