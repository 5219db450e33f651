"""The changes to Flower's classes, for which it has no public interface. Each is undone after its block."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial, partialmethod
from typing import Any, NamedTuple

from flwr.app import ArrayRecord, Message
from flwr.server.strategy import FedAvg as ClassicFedAvg
from flwr.serverapp import Grid
from flwr.serverapp.strategy import FedAvg, Strategy, strategy_utils

from fabric_fl.flower.messages import parameters_of, record_from, weight_of
from fabric_fl.flower.strategies import parts_of

SERVER_NODE = 1
"""The node ID that Flower gives its server."""


class Aggregation(NamedTuple):
    """A call of the aggregation of one of Flower's own strategies, in either API.

    Attributes:
        weights: The weight of each reply that the call was given.
        run: Runs Flower's code, and returns its model and its metrics.
        metrics: Returns only the metrics.
        is_mean: Whether the code is FedAvg's.
    """

    weights: list[Any]
    run: Callable[[], tuple[ArrayRecord | None, Any]]
    metrics: Callable[[], Any]
    is_mean: bool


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
def sending_through_grid() -> Iterator[None]:
    """Make a strategy's `start` call its grid's `send_and_receive`, as it does in older versions of flwr.

    Newer ones have a function that polls for a reply from every node, and a task's grid reaches only this process's
    nodes. Its code is replaced, not its name, because an app with a copy of Flower's `start` has already imported it.
    """
    polling = getattr(strategy_utils, "send_and_receive", None)
    if polling is None:
        yield
        return

    def send_and_receive(grid: Grid, messages: Iterable[Message], timeout: float) -> list[Message]:
        return list(grid.send_and_receive(messages, timeout=timeout))

    own = polling.__code__
    polling.__code__ = send_and_receive.__code__
    try:
        yield
    finally:
        polling.__code__ = own


@contextmanager
def intercepting_aggregation(
    strategy: Strategy, stand_in: Callable[[Aggregation], tuple[ArrayRecord | None, Any]]
) -> Iterator[None]:
    """Let `stand_in` answer when a strategy calls the aggregation of Flower's own classes, as a subclass does.

    Calls among these classes, such as FedAdam's of FedAvg, are not intercepted.
    """
    undo = ExitStack()

    def aggregate_train(self: Any, server_round: int, replies: Iterable[Message], *, own: Any) -> Any:
        replies = list(replies)
        contents, key = [reply.content for reply in replies if reply.has_content()], self.weighted_by_key
        call = Aggregation(
            [weight_of(content, key) for content in contents],
            lambda: own(self, server_round, replies),
            lambda: self.train_metrics_aggr_fn(contents, key) if contents else None,
            own.__qualname__.startswith("FedAvg."),
        )
        return answer(call)

    def aggregate_fit(self: Any, server_round: int, results: list[Any], failures: list[Any], *, own: Any) -> Any:
        def run() -> tuple[ArrayRecord | None, Any]:
            parameters, metrics = own(self, server_round, results, failures)
            return parameters and record_from(parameters), metrics

        reported, combine = [(fit.num_examples, fit.metrics) for _, fit in results], self.fit_metrics_aggregation_fn
        call = Aggregation(
            [count for count, _ in reported],
            run,
            lambda: combine(reported) if combine and results else {},
            own.__qualname__.startswith("FedAvg."),
        )
        model, metrics = answer(call)
        return model and parameters_of(model), metrics

    def answer(call: Aggregation) -> tuple[ArrayRecord | None, Any]:
        undo.close()
        try:
            return stand_in(call)
        finally:
            intercept()

    def intercept() -> None:
        for owner in {owner for part in parts_of(strategy) for owner in type(part).__mro__}:
            if issubclass(owner, FedAvg | ClassicFedAvg) and owner.__module__.startswith("flwr."):
                method = aggregate_train if issubclass(owner, FedAvg) else aggregate_fit
                if own := vars(owner).get(method.__name__):
                    undo.enter_context(replaced(owner, method.__name__, partialmethod(method, own=own)))

    with undo:
        intercept()
        yield


@contextmanager
def replaced(owner: Any, name: str, value: Any) -> Iterator[None]:
    """Give a class, a module or an object another attribute during a block."""
    undo = partial(setattr, owner, name, vars(owner)[name]) if name in vars(owner) else partial(delattr, owner, name)
    setattr(owner, name, value)
    try:
        yield
    finally:
        undo()
