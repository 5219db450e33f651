"""Import TensorFlow and TensorFlow Federated (TFF), and trace functions."""

from __future__ import annotations

import atexit
import gc
import importlib
import importlib.util
import logging
import os
import sys
import traceback
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from types import ModuleType
from typing import Any, NamedTuple

from fabric_fl.extras import install_command, tff_platform_problem
from fabric_fl.learning.errors import LearningUnavailableError
from fabric_fl.learning.keras.file_format import keep_keras_format
from fabric_fl.learning.tff import onednn
from fabric_fl.learning.tff.executor_process import end_executors
from fabric_fl.learning.tff.lazy_import import postpone, stub_module

_FEDERATED = "tensorflow_federated"
_POSTPONED = ("aggregators", "learning", "learning.metrics", "learning.models")  # slow to import, so loaded lazily


class Libraries(NamedTuple):
    """The modules TensorFlow and TensorFlow Federated. The latter loads on first use, which takes two seconds."""

    tf: Any
    tff: Any


@cache
def libraries() -> Libraries:
    """Import TensorFlow, register TensorFlow Federated for lazy loading, and return both. The result is cached.

    Raises:
        LearningUnavailableError: The two libraries do not run on this platform, or are not installed.
    """
    tf = tensorflow()
    if _FEDERATED in sys.modules:  # The program has imported it first, so `_importing_tff_package` does not run.
        atexit.register(_release_executor, sys.modules[_FEDERATED])
    try:
        with importing():
            postpone(
                _FEDERATED, *(f"{_FEDERATED}.python.{name}" for name in _POSTPONED), running=_importing_tff_package
            )
            import tensorflow_federated as tff
    except ImportError as error:
        raise _tff_not_installed_error(str(error)) from error
    _keep_logging_unconfigured()
    return Libraries(tf, tff)


def _keep_logging_unconfigured() -> None:
    """Patch `absl.logging` so that messages from TensorFlow and TensorFlow Federated do not set up the root logger.

    absl adds a handler to the root logger even for a message that it then drops. Every later warning would then begin
    with `WARNING:` and a logger's name, and the application's `logging.basicConfig` would have no effect. absl behaves
    as usual for other callers, and if the application has configured logging or enabled absl's INFO messages.
    """
    absl = importlib.import_module("absl.logging")
    log, logger = absl.log, absl.get_absl_logger()

    def unobtrusive(level: int, message: object, *arguments: object, **options: Any) -> None:
        modules = (frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_stack(sys._getframe(1)))
        caller = next((name for name in modules if name != absl.__name__), "").partition(".")[0]
        if logging.root.handlers or caller not in (_FEDERATED, "tensorflow") or logger.isEnabledFor(logging.INFO):
            log(level, message, *arguments, **options)
        else:
            logger.log(absl.converter.absl_to_standard(level), message, *arguments, **options)

    logger.register_frame_to_skip(__file__, unobtrusive.__name__)  # A record names the line that has logged it.
    vars(absl)["log"] = unobtrusive


def federated(part: str) -> Any:
    """Import and return one submodule of TensorFlow Federated (TFF), without the cost of importing all of TFF.

    Args:
        part: The submodule's path below `tensorflow_federated.python`, such as `learning.optimizers`.

    Raises:
        LearningUnavailableError: The library does not run on this platform, or is not installed.
    """
    libraries()
    try:
        with importing():
            return importlib.import_module(f"{_FEDERATED}.python.{part}")
    except ImportError as error:
        raise _tff_not_installed_error(str(error)) from error


@cache
def tensorflow() -> Any:
    """Import and return TensorFlow without TensorFlow Federated, which is needed only for training.

    Raises:
        LearningUnavailableError: The library does not run on this platform, or is not installed.
    """
    require_platform()
    # Its C++ side writes pages about processors and GPUs to standard error.
    os.environ.setdefault("TF_CPP_MIN_LOG_LEVEL", "3")
    onednn.set_up()
    try:
        # TensorFlow takes this one function from JAX, to convert JAX's models; importing JAX takes a third of a second.
        with importing(), stub_module("jax", "xla_computation"):
            import tensorflow as tf
    except ImportError as error:
        raise _tff_not_installed_error(str(error)) from error
    keep_keras_format()
    return tf


def trace_function(function: Callable[..., Any], *arguments: Any) -> Any:
    """Trace a function without AutoGraph, for arguments of these specs, and return the concrete function."""
    return without_autograph(function).get_concrete_function(*arguments)


def without_autograph(function: Callable[..., Any]) -> Any:
    """Return the `tf.function` of a function, without AutoGraph.

    AutoGraph would first rewrite the sources of all functions that are called, Keras's and TFF's too, which takes
    seconds. Without AutoGraph, the function must use `loop` to iterate over tensors, and `tf.cond` to branch on a
    tensor.
    """
    tf = tensorflow()
    unconverted = tf.autograph.experimental.do_not_convert(function)  # which also holds for what Keras's layers call
    return tf.function(unconverted, autograph=False)


def loop(count: Any, turn: Callable[[Any, Any], Any], state: Any) -> Any:
    """Run `state = turn(index, state)` `count` times as a `tf.while_loop`, and return the final state."""
    tf = tensorflow()
    start = tf.zeros_like(count)
    turns = tf.while_loop(
        lambda index, _: index < count, lambda index, state: (index + 1, turn(index, state)), (start, state)
    )
    return turns[1]


@contextmanager
def importing() -> Iterator[None]:
    """Suppress deprecation warnings and pause garbage collection while the `with` block imports large libraries.

    Importing produces no garbage, and the collector would take a fifth of the import time.
    """
    collects = gc.isenabled()
    gc.disable()
    try:
        with quiet():
            yield
    finally:
        if collects:
            gc.enable()


@contextmanager
def quiet() -> Iterator[None]:
    """Suppress deprecation warnings in the `with` block, such as those that Keras causes on Python 3.10 and later."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", category=DeprecationWarning)
        yield


def require_installed() -> None:
    """Raise an error if TensorFlow Federated is missing or has no build for this platform, without importing it.

    Raises:
        LearningUnavailableError: TensorFlow Federated is not installed, or has no build for this platform.
    """
    require_platform()
    if importlib.util.find_spec("tensorflow_federated") is None:
        raise _tff_not_installed_error("there is no module tensorflow_federated")


def _tff_not_installed_error(why: str) -> LearningUnavailableError:
    return LearningUnavailableError(
        f"TensorFlow Federated is not installed here ({why}).",
        remedy=f"Install it in a separate environment: {install_command('tff')}",
    )


def require_platform() -> None:
    """Raise an error unless TensorFlow Federated can run on this platform.

    Raises:
        LearningUnavailableError: This is another platform.
    """
    if problem := tff_platform_problem():
        raise LearningUnavailableError(problem)


@contextmanager
def _importing_tff_package(package: ModuleType) -> Iterator[None]:
    """Suppress warnings while the `with` block imports a package of TensorFlow Federated (TFF).

    If it is TFF's top-level package, also register an `atexit` handler that stops TFF's executor.
    """
    with importing():
        yield
    if package.__name__ == _FEDERATED:
        atexit.register(_release_executor, package)


def _release_executor(tff: Any) -> None:
    """Stop TensorFlow Federated's executor, if the user's code has started it; registered with `atexit`.

    Otherwise the executor's finaliser would run later in the interpreter's shutdown, where it fails.
    """
    end_executors()
    framework = tff.framework
    nothing = framework.ResourceManagingExecutorFactory(lambda _: None)
    framework.set_default_context(framework.SyncExecutionContext(nothing))  # a context that has no executor to end
    gc.collect()
    end_executors()
