"""Tune glibc's malloc to keep freed memory for the next round of training.

The C library returns blocks above 32 MB to the kernel as soon as they are freed. Each round would then put its weights
and update into fresh pages, which the kernel has to clear first. See mallopt(3) and malloc_trim(3).
"""

from __future__ import annotations

import ctypes
import os
import threading

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD, _M_MMAP_MAX = -1, -3, -4
_KEEP_FREED = {_M_MMAP_MAX: 0, _M_TRIM_THRESHOLD: 2**31 - 1}  # Allocate on the heap only, and do not shrink it.
_KEEP_SMALL = {_M_MMAP_MAX: 65536, _M_MMAP_THRESHOLD: 32 * 2**20, _M_TRIM_THRESHOLD: 64 * 2**20}
"""The highest thresholds to which glibc adapts by default. After any `mallopt`, it no longer adapts them."""
_MALLOC_VARIABLES = ("MALLOC_MMAP_MAX_", "MALLOC_MMAP_THRESHOLD_", "MALLOC_TRIM_THRESHOLD_", "GLIBC_TUNABLES")

_lock = threading.Lock()
_holders = 0


def keep_small_blocks() -> None:
    """Make malloc keep up to 64 MB of freed memory, so that a training step reuses that of the step before."""
    _apply_malloc_options(_KEEP_SMALL)


class KeptMemory:
    """Make glibc's malloc keep freed memory for reuse, for as long as any instance is between `hold` and `release`.

    Has no effect if environment variables configure malloc, or if the C library is not glibc.
    """

    def __init__(self) -> None:
        self._held = False

    def hold(self) -> None:
        """Make malloc keep freed memory for reuse, not return it to the kernel, until `release`. Idempotent."""
        global _holders  # noqa: PLW0603 - the C library's settings are the process's own
        with _lock:
            if self._held:
                return
            self._held = True
            _holders += 1
            if _holders == 1:
                _apply_malloc_options(_KEEP_FREED)

    def release(self) -> None:
        """Undo `hold`, which made malloc keep freed memory for reuse.

        When no other `KeptMemory` is held, free memory is returned to the kernel, and `keep_small_blocks` applies.
        """
        global _holders  # noqa: PLW0603
        with _lock:
            if not self._held:
                return
            self._held = False
            _holders -= 1
            if _holders == 0:
                keep_small_blocks()


def _apply_malloc_options(values: dict[int, int]) -> None:
    """Set glibc's malloc options with `mallopt`; unless all is to be kept, also return free memory to the kernel."""
    library = ctypes.CDLL(None)
    if not hasattr(library, "gnu_get_libc_version") or any(name in os.environ for name in _MALLOC_VARIABLES):
        return
    for option, value in values.items():
        library.mallopt(option, value)
    if values is _KEEP_SMALL:
        library.malloc_trim(ctypes.c_size_t(0))
