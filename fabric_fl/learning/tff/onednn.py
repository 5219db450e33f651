"""Set up oneDNN, Intel's library of fast kernels, which TensorFlow leaves off by default on older processors."""

from __future__ import annotations

import logging
import os
import sys
from functools import cache
from importlib import import_module
from typing import Any

from fabric_fl.notices import warn

_SWITCH = "TF_ENABLE_ONEDNN_OPTS"

_log = logging.getLogger(__name__)


@cache
def set_up() -> bool:
    """Set the variables that the user has not set. Return False if it is too late to turn oneDNN on.

    TensorFlow decides at its import whether it uses oneDNN. Later calls return the first call's answer.
    """
    is_too_late = "tensorflow" in sys.modules and _SWITCH not in os.environ and not _is_on_by_default()
    os.environ.setdefault(_SWITCH, "1")
    # Otherwise oneDNN compiles a convolution's gradient anew in each step.
    os.environ.setdefault("TF_MKL_OPTIMIZE_PRIMITIVE_MEMUSE", "0")
    # Otherwise the thread that calls a kernel wakes another for its share of the work, and only waits.
    os.environ.setdefault("TF_ONEDNN_THREADPOOL_USE_CALLER_THREAD", "true")
    return not is_too_late


def warn_if_slow(keras_model: Any) -> None:
    """Warn once if a model has convolutions, and oneDNN is off only because TensorFlow was imported too early."""
    if not set_up() and any("Conv" in type(layer).__name__ for layer in keras_model._flatten_layers()):
        _warn()


def _is_on_by_default() -> bool:
    try:
        return bool(import_module("tensorflow.python.util._pywrap_util_port").IsMklEnabled())
    except ImportError:  # The caller reports a TensorFlow that cannot be imported.
        return True


@cache
def _warn() -> None:
    warn(
        _log,
        "FL-WARN-SLOW",
        "Your program imported TensorFlow with oneDNN off, so convolutions train several times slower on this "
        "processor. Set the environment variable %s=1 before you start the program.",
        _SWITCH,
    )
