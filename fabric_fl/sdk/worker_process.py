"""The program of a worker process: it answers its parent's calls, and reports warnings, log records and printed text.

`workers.py` has the parent's side.
"""

from __future__ import annotations

import gc
import logging
import marshal
import multiprocessing
import os
import pickle
import signal
import sys
import threading
import traceback
import warnings
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from io import BytesIO
from itertools import count
from logging.handlers import QueueHandler
from multiprocessing.connection import Connection
from multiprocessing.reduction import ForkingPickler
from pathlib import Path
from pkgutil import resolve_name
from queue import SimpleQueue
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple, TextIO

import cloudpickle
import numpy as np
from tblib import pickling_support

from fabric_fl.aggregation.errors import WorkerError
from fabric_fl.learning.interruption import interruptible
from fabric_fl.learning.malloc_tuning import keep_small_blocks
from hlf.osutil.portability import is_posix

CHUNK_BYTES = 2**20
ALIGNMENT = 64
"""PyTorch aligns its memory to this many bytes, and its results can depend on that."""
INTERRUPT = -1
"""The ticket of a message that ends the built-in training of the present request."""
_WATCH_S = 0.5
_PLAIN = (str, int, float, type(None))
_outbox: SimpleQueue[tuple[Any, ...]] = SimpleQueue()  # Unlike a pipe, it can be used while garbage is collected.
_inboxes: dict[int | None, SimpleQueue[Pickled]] = {None: SimpleQueue()}
"""The queue of the parent's requests, under None, and one for each awaited outcome of a callback, by its ticket."""
_tickets = count()
_interrupted = threading.Event()
_cached_functions: dict[int, Callable[..., Any]] = {}


class Pickled(NamedTuple):
    """A pickle, and the memory of the large arrays that it refers to (out-of-band buffers)."""

    data: bytes
    buffers: Sequence[Any] = ()

    def load(self) -> Any:
        """Return the object. Its large arrays use the buffers' memory."""
        return pickle.loads(self.data, buffers=self.buffers)  # noqa: S301 - It comes from the parent.


def send(pipe: Connection, ticket: int | None, message: Pickled) -> None:
    """Send a message to a worker. Its buffers go in chunks, so that neither process needs a second copy of them."""
    views = [buffer.raw() for buffer in message.buffers]
    pipe.send((ticket, message.data, [len(view) for view in views]))
    for view in views:
        for start in range(0, len(view), CHUNK_BYTES):
            pipe.send_bytes(view[start : start + CHUNK_BYTES])


def _receive(pipe: Connection) -> tuple[int | None, Pickled]:
    ticket, data, sizes = pipe.recv()
    buffers = [_aligned_buffer(size) for size in sizes]
    for buffer in buffers:
        for start in range(0, len(buffer), CHUNK_BYTES):
            pipe.recv_bytes_into(buffer, start)
    return ticket, Pickled(data, buffers)


def _aligned_buffer(size: int) -> memoryview:
    memory = np.empty(size + ALIGNMENT, np.uint8)
    return memory[-memory.ctypes.data % ALIGNMENT :][:size].data


class SourcePickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Pickles a script's functions with their file's name, which tracebacks, AutoGraph and TorchScript need."""

    def reducer_override(self, item: Any) -> Any:
        if isinstance(item, CodeType):  # cloudpickle drops that name. Both processes have the same Python.
            with suppress(ValueError):  # A debugger may have added constants that only cloudpickle can send.
                return marshal.loads, (marshal.dumps(item),)
        return super().reducer_override(item)


def _dumps(item: object) -> bytes:
    file = BytesIO()
    SourcePickler(file).dump(item)
    return file.getvalue()


def outcome_of(function: Callable[[], Any]) -> bytes:
    """Call a function, and pickle its result, or its error with the causes and tracebacks."""
    try:
        outcome = _dumps((function(), None))
    except BaseException as error:  # noqa: BLE001 - `value_of` raises it.
        pickling_support.install(error)
        try:
            outcome = _dumps((None, error))
            pickle.loads(outcome)  # noqa: S301 - These are the bytes from above.
        except Exception:  # noqa: BLE001 - The error holds something that cannot be sent.
            outcome = _dumps((None, RuntimeError("".join(traceback.format_exception(error)))))
    return outcome


def value_of(outcome: bytes) -> Any:
    """Return the result that `outcome_of` has pickled, or raise the error."""
    result, error = pickle.loads(outcome)  # noqa: S301 - Only a parent and its own child exchange these.
    if error is not None:
        raise error
    return result


def kill_group(leader: int) -> None:
    """Kill a worker, and the processes that it has started."""
    with suppress(ProcessLookupError, PermissionError):  # They have ended.
        if is_posix():
            os.killpg(leader, signal.SIGKILL)
        else:
            os.kill(leader, signal.SIGTERM)


@dataclass(frozen=True)
class ParentFunction:
    """A function that runs in the parent: the worker's copy of a `Callback`."""

    key: int
    is_awaited: bool

    def __call__(self, *arguments: Any) -> Any:
        if not self.is_awaited:
            return _outbox.put(("callback", None, self.key, outcome_of(lambda: arguments)))
        ticket = next(_tickets)
        _inboxes[ticket] = SimpleQueue()
        _outbox.put(("callback", ticket, self.key, outcome_of(lambda: arguments)))
        try:
            return value_of(_inboxes[ticket].get().data)
        finally:
            del _inboxes[ticket]


def cached_function(key: int, function: Callable[..., Any], parameters: Mapping[str, Any]) -> Callable[..., Any]:
    """Return this process's only copy of a function that the parent has wrapped in `functools.cache`."""
    return _cached_functions.setdefault(key, lru_cache(**parameters)(function))


def serve(pipe: Connection, parent: int, start_method: str | None) -> None:
    """Answer the parent's requests until it ends.

    Args:
        pipe: The connection to the parent. Separate threads use it, so that Ctrl-C never leaves half a message in it.
        parent: The parent's process ID.
        start_method: How the parent's `multiprocessing` starts processes, if the user has chosen that.
    """
    if is_posix():
        os.setsid()  # Ctrl-C reaches only the parent, which decides what ends.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    _schedule_as_batch()
    if sys.platform == "linux":
        keep_small_blocks()
    _stand_in_for_script()
    # The user's code may start processes as it would in the parent, as PyTorch's `DataLoader` does.
    multiprocessing.set_start_method(start_method, force=True)
    threading.Thread(target=_fill_inboxes, args=(pipe, parent), daemon=True).start()
    threading.Thread(target=_send_outbox, args=(pipe,), daemon=True).start()
    _report_to_parent()
    host = _Host()
    while True:
        _outbox.put(("outcome", host.answer(_inboxes[None].get())))


class _Host:
    """Holds the parent's objects. Each request names one of its methods."""

    def __init__(self) -> None:
        self._objects: dict[int, Any] = {}
        self._levels: Mapping[str, int] = {"": logging.root.level}

    def answer(self, request: Pickled) -> bytes:
        return outcome_of(interruptible(lambda: self._run(*request.load()), _interrupted))

    def preload(self, path: Sequence[str], directory: Path, modules: Sequence[str]) -> None:
        _look_in(path, directory)
        for module in modules:
            with suppress(Exception):  # The call that needs the module reports the error.
                target = resolve_name(module)
                if ":" in module:
                    target()
        gc.freeze()  # Otherwise, each full collection walks through the libraries' objects.

    def place(self, path: Sequence[str], directory: Path, key: int, pickled: Pickled) -> None:
        _look_in(path, directory)
        self._objects[key], classes = pickled.load()
        for kind in classes:
            setattr(sys.modules["__main__"], kind.__name__, kind)  # `pickle` looks for it there.

    def call(self, key: int, method: str, arguments: Sequence[Any], keywords: Mapping[str, Any]) -> Any:
        if key not in self._objects:
            raise WorkerError("the worker process that had these data has ended", remedy="Call `train` again.")
        return getattr(self._objects[key], method)(*arguments, **keywords)

    def release(self, key: int) -> None:
        if (close := getattr(self._objects.pop(key, None), "close", None)) is not None:
            close()

    def _run(self, levels: Mapping[str, int], action: str, arguments: Sequence[Any]) -> Any:
        for name in {name for name, _ in levels.items() ^ self._levels.items()}:
            logging.getLogger(name).setLevel(levels.get(name, logging.NOTSET))
        self._levels = levels
        signal.signal(signal.SIGINT, signal.default_int_handler)  # The parent passes it on if it interrupts the caller.
        try:
            return getattr(self, action)(*arguments)
        finally:
            signal.signal(signal.SIGINT, signal.SIG_IGN)


def _look_in(path: Sequence[str], directory: Path) -> None:
    sys.path[:] = dict.fromkeys([*path, *sys.path])
    os.chdir(directory)


def _stand_in_for_script() -> None:
    """Give the classes of the user's script an empty `__main__`, and let `multiprocessing` send them as copies.

    A process that is spawned, such as a `DataLoader`'s worker on macOS, cannot import them from the script either.
    """

    def as_copy(_pickler: object, item: object) -> Any:
        if isinstance(item, type | FunctionType) and item.__module__ == "__main__":
            return pickle.loads, (_dumps(item),)
        return NotImplemented

    sys.modules["__main__"] = ModuleType("__main__")
    setattr(ForkingPickler, "reducer_override", as_copy)  # noqa: B010 - The class lacks it.


def _schedule_as_batch() -> None:
    """On Linux, switch to the scheduling policy `SCHED_BATCH`, with the same priority.

    A woken thread then does not interrupt the running one. So Keras's `fit` on the user's own `tf.data.Dataset` waits
    less often for the autotuning thread to stop. `learning/keras/autotuning.py` explains that wait.
    """
    if sys.platform == "linux":
        with suppress(OSError):  # A container may forbid it.
            if os.sched_getscheduler(0) == os.SCHED_OTHER:
                os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def _fill_inboxes(pipe: Connection, parent: int) -> None:
    """Receive the parent's messages. When the parent has ended, end this process, even in the middle of a call."""
    try:
        while os.getppid() == parent:  # A fork of the parent would keep the pipe open.
            if pipe.poll(_WATCH_S):
                _deliver(*_receive(pipe))
    finally:  # The pipe is closed, or a message does not fit into the memory.
        kill_group(os.getpid())


def _deliver(ticket: int | None, message: Pickled) -> None:
    if ticket == INTERRUPT:
        _interrupted.set()
        return
    if ticket is None:
        _interrupted.clear()
    with suppress(KeyError):  # An interrupted call no longer waits for its callback.
        _inboxes[ticket].put(message)


def _send_outbox(pipe: Connection) -> None:
    with suppress(OSError):  # The parent has ended.
        while True:
            pipe.send(_outbox.get())


def _report_to_parent() -> None:
    """Send all warnings, log records and printed text to the parent, whose filters and handlers then apply."""
    streams, show_warning, handler = (sys.stdout, sys.stderr), warnings.showwarning, _LogRelay(_outbox)
    sys.stdout, sys.stderr = _TextRelay("stdout", sys.stdout), _TextRelay("stderr", sys.stderr)
    logging.root.addHandler(handler)
    warnings.resetwarnings()
    warnings.simplefilter("always", append=True)
    warnings.showwarning = _relay_warning

    def report_directly() -> None:
        (sys.stdout, sys.stderr), warnings.showwarning = streams, show_warning
        warnings.simplefilter("ignore", DeprecationWarning)
        logging.root.removeHandler(handler)

    if is_posix():
        os.register_at_fork(after_in_child=report_directly)  # A fork lacks the thread that sends.


def _relay_warning(
    message: Warning | str, category: type[Warning], filename: str, lineno: int, file: Any = None, line: Any = None
) -> None:
    frames = (frame for frame, _ in traceback.walk_stack(sys._getframe()) if frame.f_code.co_filename == filename)
    module = next((frame.f_globals.get("__name__") for frame in frames), None)  # Filters can name it.
    _outbox.put(("warning", str(message), outcome_of(lambda: category), filename, lineno, module))


class _LogRelay(QueueHandler):
    def enqueue(self, record: logging.LogRecord) -> None:
        logger, was_handled = logging.getLogger(record.name), False
        while logger.parent is not None:
            was_handled |= any(not isinstance(handler, logging.NullHandler) for handler in logger.handlers)
            logger = logger.parent
        fields = {name: value if type(value) in _PLAIN else str(value) for name, value in vars(record).items()}
        _outbox.put(("log", fields, was_handled))


class _TextRelay:
    def __init__(self, name: str, stream: TextIO) -> None:
        self._name, self._stream = name, stream

    def write(self, text: str) -> int:
        _outbox.put(("text", self._name, str(text)))
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)
