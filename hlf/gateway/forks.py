"""Keep gRPC out of forked processes.

With its support for forks, gRPC starts its threads again in each fork, such as a worker of PyTorch's `DataLoader`,
where they sometimes crash. Without that support, a fork that connects would hang.
"""

from __future__ import annotations

import os

from hlf.errors import FabricError

_VARIABLE = "GRPC_ENABLE_FORK_SUPPORT"
_first_process: int | None = None
"""The ID of the process that has started gRPC without support for forks."""


def prepare_connection() -> None:
    """Turn gRPC's support for forks off unless the user has chosen, and reject a fork that could not connect.

    gRPC reads the variable when it opens its first channel, so the program may already have imported it.

    Raises:
        FabricError: This process is a fork of one that had connected.
    """
    global _first_process  # noqa: PLW0603 -- A fork must inherit it.
    if _first_process is None and os.environ.setdefault(_VARIABLE, "0").lower() in ("0", "false", "no"):
        _first_process = os.getpid()
    reject_fork()


def reject_fork() -> None:
    """Raise `FabricError` in a fork of a process that has connected, where each call of gRPC would hang."""
    if _first_process not in (None, os.getpid()):
        raise FabricError(
            "this process is a fork of one that has connected, so gRPC cannot connect in it",
            code="FL-PROCESS-FORKED",
            remedy='Start it with the method `spawn`, as in `multiprocessing.get_context("spawn")`.',
        )
