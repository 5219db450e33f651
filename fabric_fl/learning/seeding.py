"""Seed the global random generators of Python, numpy, PyTorch and TensorFlow for an organisation's own code."""

from __future__ import annotations

import random
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import numpy as np

GLOBAL_RNG_LOCK = threading.RLock()
"""Held while code runs that may use these generators. Organisations in one process take turns with it."""


@contextmanager
def seeded(seed: int) -> Iterator[None]:
    """Seed Python, numpy and, if it is loaded, PyTorch for a block, and restore their generators afterwards."""
    with GLOBAL_RNG_LOCK, ExitStack() as restore:
        restore.callback(random.setstate, random.getstate())
        restore.callback(np.random.set_state, np.random.get_state())
        random.seed(seed)
        np.random.seed(seed % 2**32)
        if (torch := sys.modules.get("torch")) is not None:
            restore.callback(torch.set_rng_state, torch.get_rng_state())
            torch.manual_seed(seed)
        yield


def seed_tensorflow(seed: int) -> None:
    """Set TensorFlow's global random seed, if TensorFlow has been imported.

    The previous random state cannot be restored, and TensorFlow clears its caches when it is seeded.
    """
    if (tensorflow := sys.modules.get("tensorflow")) is not None:
        tensorflow.random.set_seed(seed)
