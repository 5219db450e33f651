"""Read a user's .npz file. The SDK uses this module too."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt

LOADING = threading.Lock()
"""Held while NumPy reads a file. It parses headers with `ast`, which can crash Python 3.11 in two threads at once."""


def read_arrays(
    path: Path,
    error: Callable[[str], Exception],
    choose: Callable[[Sequence[str]], Sequence[str]] = lambda _: ("x", "y"),
) -> list[npt.NDArray[Any]]:
    """Return arrays of an .npz file. Nothing is unpickled, because that could run code.

    Args:
        path: The file.
        error: Builds the exception that any failure raises, from its message.
        choose: Returns the names of the wanted arrays, given the names in the file.
    """
    try:
        with path.open("rb") as file:
            start = file.read(6)
            file.seek(0)
            if start.startswith(b"PK"):
                with LOADING, np.load(file, allow_pickle=False) as arrays:
                    wanted = choose(arrays.files)
                    if set(wanted) <= set(arrays.files):
                        return [np.asarray(arrays[name]) for name in wanted]
                    fault = f"has no arrays {' and '.join(wanted)}: it has {', '.join(arrays.files[:20]) or 'none'}"
            else:
                fault = "is not an .npz file" + (": it holds a single array" if start == b"\x93NUMPY" else "")
    except MemoryError as cause:
        raise error(f"{path} does not fit into the memory") from cause
    except Exception as cause:  # zipfile, zlib and NumPy raise errors of many kinds on a damaged file.
        reason = getattr(cause, "strerror", None) or f"it is damaged, cut short or holds Python objects ({cause})"
        raise error(f"{path} cannot be read: {reason}") from cause
    raise error(f"{path} {fault}")
