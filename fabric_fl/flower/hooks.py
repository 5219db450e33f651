"""The changes to Flower's classes, for which it has no public interface. Each is undone after its block."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Any

from flwr.app import ArrayRecord, Message
from flwr.serverapp.strategy import FedAvg, Strategy

SERVER_NODE = 1
"""The node ID that Flower gives its server."""


def allow_messages(run_id: int) -> None:
    """Let this process create messages. Newer versions of flwr need to be told first who sends them."""
    with suppress(ImportError):
        from flwr.supercore.task_identity import TaskIdentity

        TaskIdentity.run_id, TaskIdentity.node_id, TaskIdentity.task_id = run_id, SERVER_NODE, 1


@contextmanager
def intercepting_start(on_start: Callable[[Strategy, dict[str, Any]], None]) -> Iterator[None]:
    """Call `on_start` before any strategy's `start`, with the strategy and the arguments by name, which it may change.

    This includes a class that replaces `start`, also if it is defined later. `super().start` is not intercepted.
    """

    def start(strategy: Strategy, own: Callable[..., Any], /, *args: Any, **named: Any) -> Any:
        signature = inspect.signature(own)
        if "initial_arrays" not in signature.parameters:  # It passes `*args` and `**kwargs` on.
            signature = inspect.signature(partial(Strategy.start, strategy))
        call = signature.bind(*args, **named)
        call.apply_defaults()
        on_start(strategy, call.arguments)
        return own(*call.args, **call.kwargs)

    def attribute(strategy: Strategy, name: str) -> Any:
        value = object.__getattribute__(strategy, name)
        return partial(start, strategy, value) if name == "start" else value

    with replaced(Strategy, "__getattribute__", attribute):
        yield


@contextmanager
def aggregating_to(strategy: Strategy, model: ArrayRecord) -> Iterator[None]:
    """Let `aggregate_train` of Flower's own classes return this model, so that a subclass that saves it gets it."""

    def aggregate(self: FedAvg, server_round: int, replies: Iterable[Message]) -> tuple[ArrayRecord, Any]:
        contents = [reply.content for reply in replies if reply.has_content()]
        return model, self.train_metrics_aggr_fn(contents, self.weighted_by_key) if contents else None

    with ExitStack() as undo:
        for owner in {owner for part in parts_of(strategy) for owner in type(part).__mro__}:
            if issubclass(owner, FedAvg) and owner.__module__.startswith("flwr."):
                undo.enter_context(replaced(owner, "aggregate_train", aggregate))
        yield


def parts_of(strategy: Strategy) -> list[Strategy]:
    """Return a strategy, and then those that it wraps."""
    inner = [value for value in vars(strategy).values() if isinstance(value, Strategy)]
    return [strategy, *(part for wrapped in inner for part in parts_of(wrapped))]


def setting_of(strategy: Strategy, name: str, default: Any = None) -> Any:
    """Return an attribute of a strategy, or of one that it wraps."""
    return next((getattr(part, name) for part in parts_of(strategy) if hasattr(part, name)), default)


@contextmanager
def replaced(owner: Any, name: str, value: Any) -> Iterator[None]:
    """Give a class or an object another attribute during a block."""
    undo = partial(setattr, owner, name, vars(owner)[name]) if name in vars(owner) else partial(delattr, owner, name)
    setattr(owner, name, value)
    try:
        yield
    finally:
        undo()
