"""Recognise that a worker of PyTorch's `DataLoader` has died, which gRPC's threads can cause in a forked process."""

from __future__ import annotations

import os
import re


def dead_worker_remedy(error: BaseException) -> str:
    """Return what to do if an error says that a worker has died, and gRPC may be the cause; otherwise ""."""
    has_died = re.search(r"DataLoader worker \(pid.*(exited unexpectedly|is killed by signal)", str(error))
    if not has_died or os.environ.get("GRPC_ENABLE_FORK_SUPPORT") == "0":
        return ""
    return "gRPC can crash a loader's workers. Start your program with the variable GRPC_ENABLE_FORK_SUPPORT=0."
