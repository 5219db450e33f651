"""The options with which PyTorch's `DataLoader` and its workers read examples."""

from __future__ import annotations

from typing import Any


def reading_options(loader: Any) -> dict[str, Any]:
    """Return the arguments with which another `DataLoader` reads its examples in the same way as this one."""
    names = ("collate_fn", "num_workers", "pin_memory", "worker_init_fn", "multiprocessing_context")
    return {name: getattr(loader, name) for name in names}
