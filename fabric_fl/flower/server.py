"""Run an app's ServerApp in this thread, beside the job that takes part in its task."""

from __future__ import annotations

import logging
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from flwr.app import Context, RecordDict
from flwr.serverapp import ServerApp

from fabric_fl.flower.errors import FlowerAppError
from fabric_fl.flower.grid import LedgerGrid, Part, TaskEnded
from fabric_fl.flower.hooks import SERVER_NODE, allow_messages, intercepting_start
from fabric_fl.flower.project import Project
from fabric_fl.flower.run_config import RunConfig
from fabric_fl.sdk.result import Result

logger = logging.getLogger(__name__)

_INTERRUPTED_S = 3.0
"""After Ctrl-C, a job has so long to end its step. Nothing is lost if it does not."""


def load_server_app(project: Project) -> Any:
    """Import both components, so that a missing package shows before a network starts, and return the ServerApp.

    Raises:
        FlowerAppError: A component cannot be imported, or the ServerApp does not use the Message API.
    """
    app = project.load(project.server)
    if not isinstance(app, ServerApp):
        remedy = "Correct [tool.flwr.app.components] in the app's pyproject.toml."
        raise FlowerAppError(f"{project.server} is a {type(app).__name__}, not a ServerApp", remedy=remedy)
    if getattr(app, "_main", True) is None:
        raise FlowerAppError(
            "the ServerApp has a `server_fn` and no `main`, so it does not use Flower's Message API",
            remedy="Pass its NumPyClient to `train(task, client=…)`: see `fabric-fl docs flower`.",
        )
    project.load(project.client)
    return app


def serve(app: Any, project: Project, config: RunConfig, part: Part) -> Result:
    """Run a ServerApp and the organisations' job until both have ended, and return the task's result."""
    me = next(iter(part.members))
    with ExitStack() as undo:
        inbox = Path(undo.enter_context(tempfile.TemporaryDirectory(prefix="fabric-fl-")))
        grid = LedgerGrid(project, config, part, inbox, undo)
        allow_messages(grid.run_id)
        try:
            with intercepting_start(grid.on_start), grid.job.servers_turn(), suppress(TaskEnded):
                app(grid, Context(grid.run_id, SERVER_NODE, {}, RecordDict(), dict(config.values)))
            if not grid.round:
                remedy = "Let its `main` call a strategy's `start`, for at least one round."
                raise FlowerAppError("the ServerApp has ended without training", remedy=remedy)
            if grid.job.newest < grid.round:
                logger.warning("%s has ended before round %d, so the ServerApp was stopped", part.task, grid.round)
            elif grid.round < me.ledger.task(part.task).rounds:
                logger.warning("the ServerApp has ended after round %d, so this job leaves %s", grid.round, part.task)
                grid.job.end()
                return me.result(part.task)
            return grid.job.result()
        finally:
            grid.job.end(_INTERRUPTED_S if isinstance(sys.exception(), KeyboardInterrupt) else None)
