"""Seed the global random generators of Python, numpy, PyTorch, TensorFlow and Keras for a user's training code.

In each round, a trainer seeds them and then calls the user's function `fit`. Each round must draw other numbers, for
example for dropout, but a round that is repeated with the same seed should draw the same ones.
"""

from __future__ import annotations

import hmac
import logging
import random
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import numpy as np

from fabric_fl.learning.interruption import raise_if_interrupted
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

GLOBAL_RNG_LOCK = threading.RLock()
"""Held while code runs that may use these generators. Organisations in one process take turns with it."""

_MOST_SEEDS = 1000
"""After so many seeds, TensorFlow's kernel cache is cleared to free memory, because each seed adds kernels to it."""
_DEVICE_TYPES = ("cuda", "mps", "mtia", "xpu")  # those that `torch.manual_seed` seeds besides the CPU


@contextmanager
def seeded(seed: int, key: int | None = None) -> Iterator[None]:
    """Seed Python, numpy and, if it is loaded, PyTorch for a block, and restore their generators afterwards.

    Args:
        seed: The seed.
        key: A secret of 256 bits. With it, each generator gets a separate seed that follows from both, and is too
            long to be guessed: 256 bits for Python and numpy, and for PyTorch the 64 that it accepts.
    """
    with restoring_generators():
        if key is None:
            random.seed(seed)
            np.random.seed(seed % 2**32)
        else:
            random.seed(_long_seed(key, "Python", seed))
            np.random.seed(np.frombuffer(_long_seed(key, "numpy", seed), "<u4"))
        if (torch := sys.modules.get("torch")) is not None:
            torch.manual_seed(seed if key is None else int.from_bytes(_long_seed(key, "PyTorch", seed)[:8]))
        yield


@contextmanager
def restoring_generators() -> Iterator[None]:
    """Restore the generators of Python, numpy and PyTorch, with those of its devices, after a block."""
    with GLOBAL_RNG_LOCK, ExitStack() as restore:
        raise_if_interrupted()
        restore.callback(random.setstate, random.getstate())
        restore.callback(np.random.set_state, np.random.get_state())
        if (torch := sys.modules.get("torch")) is not None:
            restore.callback(torch.set_rng_state, torch.get_rng_state())
            for name in {*_DEVICE_TYPES, torch._C._get_privateuse1_backend_name()}:
                devices: Any = getattr(torch, name, None)
                if _is_in_use(devices):
                    for index in range(devices.device_count()):
                        restore.callback(devices.set_rng_state, devices.get_rng_state(index), index)
            # A device that is not in use yet has no state, but would start with the block's seed. This runs first.
            restore.callback(torch.manual_seed, torch.initial_seed())
        yield


def _is_in_use(devices: Any) -> bool:
    """Return whether a module such as `torch.cuda` has generators that can be read without starting a device."""
    return hasattr(devices, "get_rng_state") and bool(getattr(devices, "is_initialized", devices.is_available)())


def _long_seed(key: int, library: str, seed: int) -> bytes:
    return hmac.digest(key.to_bytes(32), f"{library} {seed}".encode(), "sha256")


class _TensorFlowSeeds:
    """Seeds TensorFlow and Keras without restarting the random sequences of already compiled `tf.function`s.

    Such a function keeps the seed with which it was traced (compiled). Its position in the random sequence is stored in
    TensorFlow's cached kernels, the objects that run its operations. `tf.random.set_seed` clears that cache, which
    "rewinds" the function: it would draw the same numbers in every round. So this class keeps the cache, and clears it
    only if a seed that was used before must give the same numbers again, or after `_MOST_SEEDS` seeds.
    """

    def __init__(self) -> None:
        self._used: set[int] = set()  # the repeatable seeds since this object last cleared the cache
        self._generator: object = None  # TensorFlow's internal generator after the last call of `seed`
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
        # Keras would also give this short seed to Python, numpy and PyTorch.
        with restoring_generators(), ExitStack() as restore:
            # `set_seed` has no option to keep the cache. It clears it by calling `TFE_ContextClearCaches`, so that
            # private function is replaced by one that does nothing until this block ends.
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
        """Return how often the kernel cache was cleared. If this number changes, the caller must trace its model again.

        The user's code may have cleared it too, by calling `tf.random.set_seed`. That call replaces TensorFlow's
        internal generator `_rng`, so a generator other than the remembered one counts as one more clearing.
        """
        return self._rewinds + (_of_tensorflows_context("_rng") is not self._generator)


TENSORFLOW_SEEDS = _TensorFlowSeeds()
"""The only instance, because TensorFlow's seed and cache belong to the whole process. Hold `GLOBAL_RNG_LOCK` for it."""


class ConstantSeedCheck:
    """Warns once if a user's `fit` replaces each round's seed by a constant one, as Hugging Face's `Trainer` does."""

    def __init__(self) -> None:
        self._last: tuple[int, dict[str, object]] | None = None
        self._has_warned = False

    @contextmanager
    def around_fit(self, seed: int) -> Iterator[None]:
        """Wrap one call of `fit`, and warn if a generator that it used ends in the same state as after the last call.

        `seed` is the round's seed. If it differs from the last one, equal states show that `fit` has set its own.
        """
        before = _generator_states()
        yield
        states = {name: state for name, state in _generator_states().items() if state != before[name]}
        (earlier_seed, earlier), self._last = self._last or (seed, {}), (seed, states)
        same = [name for name, state in states.items() if earlier.get(name) == state]
        if same and seed != earlier_seed and not self._has_warned:
            self._has_warned = True
            warn(
                logger,
                "FL-WARN-FIXED-SEED",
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
