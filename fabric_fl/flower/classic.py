"""Run Flower's classic API (`server_fn`, `aggregate_fit`, `NumPyClient`) as a strategy of its Message API.

Flower's own `Server.fit` runs the rounds, which keeps the order of the calls and the history. The ClientApp gets the
records that Flower's server would send, so `NumPyClient` and `Client` need no adapter.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from types import MethodType
from typing import Any

from flwr.app import ArrayRecord, ConfigRecord, Context, Message, RecordDict
from flwr.common import Code, EvaluateRes, FitRes, GetParametersIns, GetParametersRes, Parameters, Status
from flwr.server import History, Server, ServerAppComponents, ServerConfig
from flwr.server.compat.grid_client_proxy import GridClientProxy
from flwr.server.server import init_defaults, run_fl
from flwr.serverapp.strategy import Strategy

from fabric_fl.flower.base_grid import BaseGrid
from fabric_fl.flower.errors import FlowerAppError
from fabric_fl.flower.grid import LedgerGrid
from fabric_fl.flower.hooks import replaced
from fabric_fl.flower.messages import error_of, parameters_of, record_from
from fabric_fl.flower.task_setup import too_few_nodes_error

Ask = Callable[[Message], Message]

_OK = Status(Code.OK, "Success")
_GIVE_A_MODEL = "Give the strategy `initial_parameters`, or the client a method `get_parameters`."


def is_classic(app: Any) -> bool:
    """Return whether a ServerApp has no `main`, and leaves its rounds to Flower's classic `Server`."""
    return getattr(app, "_main", True) is None


def run_classic(app: Any, grid: LedgerGrid, context: Context, ask: Ask) -> History:
    """Run a classic ServerApp, and return Flower's history of its rounds.

    Args:
        app: The ServerApp.
        grid: The grid that takes its messages.
        context: Its context.
        ask: Sends this organisation's ClientApp the request for an initial model, and returns the reply.

    Raises:
        FlowerAppError: The app has no initial model, or a `Server` that runs rounds in another way than Flower's.
    """
    with app._lifespan(context), ExitStack() as undo:
        given = ServerAppComponents(app._server, app._config, app._strategy, app._client_manager)
        parts = app._server_fn(context) if app._server_fn else given
        server, config = init_defaults(parts.server, parts.config, parts.strategy, parts.client_manager)
        for name in ("fit_round", "evaluate_round"):
            if getattr(type(server), name) is not getattr(Server, name):
                raise FlowerAppError(
                    f"the app's {type(server).__name__} replaces `{name}`, and a task can express only Flower's",
                    remedy="Move that code into the strategy, or into the server's `fit`.",
                )
        manager = server.client_manager()

        def wait_for(num_clients: int, timeout: int = 0) -> bool:  # No further node will come.
            if num_clients > len(grid.nodes):
                raise too_few_nodes_error(f"the strategy waits for {num_clients} clients", num_clients, len(grid.nodes))
            return True

        undo.enter_context(replaced(manager, "wait_for", wait_for))
        for proxy in map(_proxy, grid.nodes):
            if manager.register(proxy):
                undo.callback(manager.unregister, proxy)
        return Classic(server.strategy, manager).run(server, config.num_rounds, grid, ask)


class Classic(Strategy):
    """A classic strategy behind the methods of the Message API, so that it is compared and run like any other.

    Args:
        strategy: The classic strategy.
        manager: The app's `ClientManager`, with a proxy for each node.
    """

    weighted_by_key = "num_examples"

    def __init__(self, strategy: Any, manager: Any) -> None:
        self._strategy, self._manager = strategy, manager

    def run(self, server: Server, num_rounds: int, grid: LedgerGrid, ask: Ask) -> History:
        """Run the server's own loop, whose rounds go through `grid`. The task starts from the loop's first model."""
        call: dict[str, Any] = {"num_rounds": num_rounds, "evaluate_fn": self._strategy.evaluate}
        own_initial_parameters = server._get_initial_parameters

        def begin(parameters: Parameters) -> Parameters:
            """Announce the app's initial model. Return it, or that of an existing task; later, return `parameters`."""
            if "initial_arrays" in call:
                return parameters
            if not (model := record_from(parameters)):
                raise FlowerAppError("the app's initial model has no arrays", remedy=_GIVE_A_MODEL)
            call["initial_arrays"] = model
            grid.on_start(self, call)
            return parameters_of(call["initial_arrays"])

        def initial_parameters(*args: Any, **named: Any) -> Parameters:
            with _answering_get_parameters(self._manager, grid.nodes[0], ask):
                return begin(own_initial_parameters(*args, **named))

        def fit_round(server_round: int, timeout: float | None) -> Any:
            server.parameters = begin(server.parameters)  # A server's own `fit` may have set them itself.
            messages = self.configure_train(server_round, record_from(server.parameters), ConfigRecord(), grid)
            replies = list(grid.send_and_receive(messages, timeout=timeout))
            if not messages:
                return None
            results = self._fit_results(replies)
            model, metrics = self.aggregate_train(server_round, replies)
            return model and parameters_of(model), metrics or {}, (results, [])

        def evaluate_round(server_round: int, timeout: float | None) -> Any:
            server.parameters = begin(server.parameters)
            messages = self.configure_evaluate(server_round, record_from(server.parameters), ConfigRecord(), grid)
            if not (replies := list(grid.send_and_receive(messages, timeout=timeout))):
                return None
            return *self.aggregate_evaluate(server_round, replies), (self._evaluate_results(replies), [])

        def evaluate(strategy: Any, server_round: int, parameters: Parameters) -> Any:
            if strategy is self._strategy:
                return call["evaluate_fn"](server_round, parameters)
            return type(strategy).evaluate(strategy, server_round, parameters)  # It is the copy in a trial.

        with (
            replaced(server, "_get_initial_parameters", initial_parameters),
            replaced(server, "fit_round", fit_round),
            replaced(server, "evaluate_round", evaluate_round),
            replaced(self._strategy, "evaluate", MethodType(evaluate, self._strategy)),
        ):
            return run_fl(server, ServerConfig(num_rounds))

    def configure_train(self, server_round: int, arrays: ArrayRecord, _config: Any, _grid: Any) -> list[Message]:
        """Return the strategy's `configure_fit` as messages."""
        return self._messages(self._strategy.configure_fit, server_round, arrays, "train", "fitins")

    def configure_evaluate(self, server_round: int, arrays: ArrayRecord, _config: Any, _grid: Any) -> list[Message]:
        """Return the strategy's `configure_evaluate` as messages."""
        return self._messages(self._strategy.configure_evaluate, server_round, arrays, "evaluate", "evaluateins")

    def aggregate_train(self, server_round: int, replies: Iterable[Message]) -> tuple[ArrayRecord | None, Any]:
        """Return the model and the metrics of the strategy's `aggregate_fit`."""
        parameters, metrics = self._strategy.aggregate_fit(server_round, self._fit_results(replies), [])
        return parameters and record_from(parameters), metrics

    def aggregate_evaluate(self, server_round: int, replies: Iterable[Message]) -> Any:
        """Return the loss and the metrics of the strategy's `aggregate_evaluate`."""
        return self._strategy.aggregate_evaluate(server_round, self._evaluate_results(replies), [])

    def summary(self) -> None:
        """Print nothing, like Flower's classic server."""

    def _messages(
        self, configure: Callable[..., Any], number: int, model: ArrayRecord, kind: str, prefix: str
    ) -> list[Message]:
        tensors, messages = parameters_of(model).tensors, []
        asked = configure(server_round=number, parameters=parameters_of(model), client_manager=self._manager)
        for proxy, ins in asked or ():
            arrays = model if ins.parameters.tensors == tensors else record_from(ins.parameters)
            content = RecordDict({f"{prefix}.parameters": arrays, f"{prefix}.config": ConfigRecord(ins.config)})
            messages.append(Message(content, proxy.node_id, kind, group_id=str(number)))
        return messages

    def _fit_results(self, replies: Iterable[Message]) -> list[tuple[Any, FitRes]]:
        def result(content: Any) -> FitRes:
            parameters = parameters_of(content.array_records["fitres.parameters"])
            count = content.metric_records["fitres.num_examples"]["num_examples"]
            return FitRes(_OK, parameters, count, content.config_records["fitres.metrics"])

        return [(self._sender(reply), result(reply.content)) for reply in replies]

    def _evaluate_results(self, replies: Iterable[Message]) -> list[tuple[Any, EvaluateRes]]:
        def result(content: Any) -> EvaluateRes:
            loss, count = (content[f"evaluateres.{name}"][name] for name in ("loss", "num_examples"))
            return EvaluateRes(_OK, loss, count, content["evaluateres.metrics"])

        return [(self._sender(reply), result(reply.content)) for reply in replies]

    def _sender(self, reply: Message) -> Any:
        node = reply.metadata.src_node_id
        return self._manager.all().get(str(node)) or _proxy(node)  # The manager lacks a node that only validates.


def _proxy(node: int) -> GridClientProxy:
    return GridClientProxy(node, BaseGrid([node]), 0)  # This grid rejects a strategy's own messages.


@contextmanager
def _answering_get_parameters(manager: Any, node: int, ask: Ask) -> Iterator[None]:
    """Let this organisation's client answer one call of `get_parameters` during a block, whichever proxy gets it."""

    def get_parameters(ins: GetParametersIns, *_: Any, **__: Any) -> GetParametersRes:
        undo.close()  # The other nodes are out of reach.
        content = RecordDict({"getparametersins.config": ConfigRecord({**ins.config})})
        reply = ask(Message(content, node, "get_parameters"))
        if reason := error_of(reply):
            raise FlowerAppError(f"the app has no initial model: {reason}", remedy=_GIVE_A_MODEL)
        return GetParametersRes(_OK, parameters_of(reply.content.array_records["getparametersres.parameters"]))

    with ExitStack() as undo:
        for proxy in manager.all().values():
            undo.enter_context(replaced(proxy, "get_parameters", get_parameters))
        yield
