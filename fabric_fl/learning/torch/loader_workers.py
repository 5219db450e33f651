"""Recognise that a worker of PyTorch's `DataLoader` has died, which gRPC's threads can cause in a forked process."""

from __future__ import annotations

import os
import re

from fabric_fl.learning.errors import DataError

DEAD_WORKER_REMEDY = (
    "gRPC can crash a loader's workers. Start your program with the variable GRPC_ENABLE_FORK_SUPPORT=0."
)


def is_dead_worker(error: BaseException) -> bool:
    """Return whether an error is the death of a loader's worker, which gRPC can have caused."""
    has_died = re.search(r"DataLoader worker \(pid.*(exited unexpectedly|is killed by signal)", str(error))
    return bool(has_died) and os.environ.get("GRPC_ENABLE_FORK_SUPPORT") != "0"


def dead_worker_error(error: BaseException) -> DataError:
    """Return the error for a batch that a dead worker has not delivered."""
    return DataError(f"a batch cannot be read: {error}", code="FL-DATA-EXAMPLE", remedy=DEAD_WORKER_REMEDY)
