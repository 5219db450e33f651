"""Run an app's ServerApp in this thread, beside the job that takes part in its task."""

from __future__ import annotations

import logging
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from flwr.app import Context, Message, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import ServerApp

from fabric_fl.flower.classic import is_classic, run_classic
from fabric_fl.flower.differences import AppResult, log_difference
from fabric_fl.flower.errors import FlowerAppError
from fabric_fl.flower.grid import LedgerGrid, Part, TaskEnded
from fabric_fl.flower.hooks import SERVER_NODE, allow_messages, intercepting_start, sending_through_grid
from fabric_fl.flower.project import PAIR, App, Project
from fabric_fl.flower.run_config import RunConfig
from fabric_fl.learning.interruption import warn_of_running_call
from fabric_fl.ledger import LedgerRefused
from fabric_fl.notices import warn
from fabric_fl.sdk.result import Result

logger = logging.getLogger(__name__)

_INTERRUPTED_S = 3.0
"""After Ctrl-C, a job has so long to end its step. Nothing is lost if it does not."""


def load_server_app(app: App) -> Any:
    """Import both components, so that a missing package shows before a network starts, and return the ServerApp.

    Raises:
        FlowerAppError: A component cannot be imported, or is of another type.
    """
    server, client = app.load_server(), app.load_client()
    if not isinstance(server, ServerApp):
        remedy = "Correct [tool.flwr.app.components] in the app's pyproject.toml." if isinstance(app, Project) else PAIR
        raise FlowerAppError(f"the app's ServerApp is a {type(server).__name__}", remedy=remedy)
    if not isinstance(app, Project) and not isinstance(client, ClientApp):
        raise FlowerAppError(f"the app's ClientApp is a {type(client).__name__}", remedy=PAIR)
    return server


def serve(server: Any, app: App, config: RunConfig, part: Part) -> AppResult:
    """Run a ServerApp and the organisations' job until both have ended, and return the task's result."""
    with ExitStack() as undo:
        # After Ctrl-C, a ClientApp may still write its reply while the folder is removed.
        inbox = Path(undo.enter_context(tempfile.TemporaryDirectory(prefix="fabric-fl-", ignore_cleanup_errors=True)))
        grid = LedgerGrid(app, config, part, inbox, undo)
        allow_messages(grid.run_id)
        undo.enter_context(sending_through_grid())
        context, history = Context(grid.run_id, SERVER_NODE, {}, RecordDict(), dict(config.values)), None
        try:
            with intercepting_start(grid.on_start), grid.job.servers_turn(), _ending_with_the_task(grid):
                if is_classic(server):
                    history = run_classic(server, grid, context, partial(_ask_for_model, app, config, part, grid))
                else:
                    server(grid, context)
            if not grid.has_trained:
                remedy = "Ask for at least one round: in a strategy's `start`, or in the `ServerConfig` of `server_fn`."
                raise FlowerAppError("the ServerApp has ended without training", remedy=remedy)
            result, ending = _await_end(grid, part)
        finally:
            grid.job.end(_INTERRUPTED_S if isinstance(sys.exception(), KeyboardInterrupt) else None)
            if part.is_simulation and grid.job.is_running:  # It still needs the inbox and the network.
                warn_of_running_call()
                grid.job.end()
        return AppResult.of(result, (*grid.notices.differences(), *ending), history)


@contextmanager
def _ending_with_the_task(grid: LedgerGrid) -> Iterator[None]:
    """End a ServerApp without an error if its task has ended, and it has no model or fails in an empty round."""
    try:
        with suppress(TaskEnded):
            yield
    except Exception as error:
        if not grid.is_empty_round:
            raise
        grid.notices.report(
            "empty-round",
            f"the ServerApp has raised {error!r:.200} in an empty round, so its later lines have not run. The task's "
            "models are not affected",
        )


def _ask_for_model(app: App, config: RunConfig, part: Part, grid: LedgerGrid, request: Message) -> Message:
    """Send the first organisation's ClientApp a classic request for the initial model, and return the reply."""
    client, (me, node_config) = app.load_client(), next(iter(part.members.items()))
    if getattr(client, "_call", True) is None:
        raise FlowerAppError(
            "the ServerApp has no `main`, so it uses Flower's classic API, but the ClientApp has no `client_fn`",
            remedy="Give the ServerApp a `main` that calls a strategy's `start`.",
        )
    if me.ledger.find_task(part.task) is None:
        warn(
            logger,
            "FL-WARN-FIRST-MODEL",
            "the strategy has no `initial_parameters`, so all members get what the creator's `get_parameters` returns. "
            "It must not come from the creator's records",
        )
    context = Context(grid.run_id, grid.nodes[0], dict(node_config), RecordDict(), dict(config.values))
    reply: Message = client(request, context)
    return reply


def _await_end(grid: LedgerGrid, part: Part) -> tuple[Result, list[str]]:
    """Wait for the task's end after the ServerApp's; return the result, and how the two ends differ.

    The job of a ServerApp that has ended early still validates, so that all committed rounds are paid.
    """
    grid.job.raise_if_failed()  # A ServerApp that has caught a client's error must not cancel the task.
    ledger, last = next(iter(part.members)).ledger, grid.round
    if not grid.has_task_ended and last < grid.job.with_retry(partial(ledger.task, part.task)).rounds:
        if part.is_simulation:
            warn(
                logger,
                "FL-NOTE-APP-ENDED",
                "the ServerApp has ended after round %d, so the rest of %s is cancelled",
                last,
                part.task,
            )
            with suppress(LedgerRefused):  # It has already ended, by its `stop` or in an earlier run.
                ledger.cancel_task(part.task)
        else:
            notice = (
                f"your ServerApp has ended after round {last}, so you train no more. This job notifies the others, and "
                f"stays to validate and to be paid until {part.task} has ended. To end it now, its creator runs "
                f"`fabric-fl task cancel {part.task}`"
            )
            warn(logger, "FL-NOTE-APP-ENDED", notice)
        grid.job.end_training()
    result = grid.job.result()
    if grid.has_task_ended:
        return result, [grid.ending]
    if result.number > last:
        sentence = f"{part.task} has continued to model {result.number}, and your ServerApp has ended with model {last}"
        log_difference(sentence)
        return result, [sentence]
    return result, []
