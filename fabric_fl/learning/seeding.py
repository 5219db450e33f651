"""Seed the global random generators of Python, numpy, PyTorch, TensorFlow and Keras for an organisation's own code."""

from __future__ import annotations

import logging
import random
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import numpy as np

logger = logging.getLogger(__name__)

GLOBAL_RNG_LOCK = threading.RLock()
"""Held while code runs that may use these generators. Organisations in one process take turns with it."""

_MOST_SEEDS = 1000  # Each seed leaves a few of TensorFlow's kernels behind.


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


class _TensorFlowSeeds:
    """Seeds TensorFlow and Keras without rewinding the random operations of functions that are already traced.

    A traced function keeps the seed with which it was traced. `tf.random.set_seed` clears TensorFlow's cached kernels,
    so such a function would draw the same numbers in every round, and would be optimised again. This class keeps the
    kernels, so the function continues its sequence. It clears them only if a repeated seed must give the same numbers.
    """

    def __init__(self) -> None:
        self._used: set[int] = set()
        self._generator: object = None
        self._rewinds = 0

    def seed(self, seed: int, *, is_repeatable: bool) -> None:
        """Seed those of the libraries that are loaded. Their previous state cannot be restored.

        Args:
            seed: A seed below 2^32.
            is_repeatable: Whether TensorFlow must draw the same numbers as when it last had this seed.
        """
        self._rewinds = self.rewinds()
        must_clear = is_repeatable and (seed in self._used or len(self._used) >= _MOST_SEEDS)
        if must_clear:
            self._used.clear()
            self._rewinds += 1
        if is_repeatable:
            self._used.add(seed)
        with ExitStack() as restore:
            library = sys.modules.get("tensorflow.python.pywrap_tfe")
            if not must_clear and (clear := getattr(library, "TFE_ContextClearCaches", None)):
                restore.callback(setattr, library, "TFE_ContextClearCaches", clear)
                setattr(library, "TFE_ContextClearCaches", lambda _context: None)  # noqa: B010 - It is typed as optional.
            if (tensorflow := sys.modules.get("tensorflow")) is not None:
                tensorflow.random.set_seed(seed)
            for package in ("keras", "tf_keras"):
                if utils := getattr(sys.modules.get(package), "utils", None):
                    utils.set_random_seed(seed)
        self._generator = _of_tensorflows_context("_rng")

    def rewinds(self) -> int:
        """Return a number that rises whenever traced functions have been rewound, also by the user's own code."""
        return self._rewinds + (_of_tensorflows_context("_rng") is not self._generator)


TENSORFLOW_SEEDS = _TensorFlowSeeds()
"""The one object that seeds TensorFlow for own code. Use it only while you hold `GLOBAL_RNG_LOCK`."""


class ConstantSeedCheck:
    """Warns once if a user's `fit` replaces each round's seed by a constant one, as Hugging Face's `Trainer` does."""

    def __init__(self) -> None:
        self._last: tuple[int, dict[str, object]] | None = None
        self._has_warned = False

    @contextmanager
    def around_fit(self, seed: int) -> Iterator[None]:
        """Compare the generators that the block has used or seeded with their state after the previous `fit`."""
        before = _generator_states()
        yield
        states = {name: state for name, state in _generator_states().items() if state != before[name]}
        (earlier_seed, earlier), self._last = self._last or (seed, {}), (seed, states)
        same = [name for name, state in states.items() if earlier.get(name) == state]
        if same and seed != earlier_seed and not self._has_warned:
            self._has_warned = True
            logger.warning(
                "`fit` gives %s the same seed in every round. So it draws the same batches each time, and anyone who "
                "knows that seed can subtract its noise. Use `job.seed`, as in `TrainingArguments(seed=job.seed)`",
                " and ".join(same),
            )


def _of_tensorflows_context(name: str) -> object:
    """Return a private attribute of TensorFlow's eager context; None if TensorFlow is not loaded."""
    module = sys.modules.get("tensorflow.python.eager.context")
    return None if module is None else getattr(module.context(), name, None)


def _generator_states() -> dict[str, object]:
    """Return the state of each library's global generator, or at least its seed."""
    return {
        "Python": random.getstate(),
        "numpy": [np.asarray(part).tobytes() for part in np.random.get_state()],
        "PyTorch": sys.modules["torch"].initial_seed() if "torch" in sys.modules else None,
        "TensorFlow": _of_tensorflows_context("_seed"),
    }
