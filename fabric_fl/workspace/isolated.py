"""Read users' tables in a subprocess with limits on time and memory, so that no file can block the web server."""

from __future__ import annotations

import logging
import multiprocessing
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from typing import Any, TypeVar

from fabric_fl.data.errors import TableError
from fabric_fl.errors import FabricFLError
from hlf.osutil import portability

logger = logging.getLogger(__name__)

T = TypeVar("T")
MAX_SECONDS = 120.0
MAX_BYTES = 3 << 30
"""The subprocess's memory limit, in addition to what the program itself takes."""
_PRELOADED_MODULES = [
    "fabric_fl.workspace.approval_requests",
    "fabric_fl.workspace.matching",
    "fabric_fl.analyses.questions.builder",
]
_BYTES_A_SECOND = 1 << 19  # A new question can draft its schema three times, each from all rows.
_SLOTS = threading.BoundedSemaphore(2)
"""Limits how many tables are read at once, because each may take `MAX_BYTES`."""


def run_in_subprocess(
    function: Callable[..., T], *arguments: Any, seconds: float = MAX_SECONDS, max_bytes: int = MAX_BYTES
) -> T:
    """Call a function in another process, with limits on time and memory, and return its result.

    Args:
        function: A module-level function, which the subprocess imports by name.
        arguments: The function's arguments. They are pickled, as its result is.
        seconds: The time after which the subprocess is killed.
        max_bytes: The subprocess's memory limit, in bytes.

    Raises:
        TableError: The function raised this error, or took too long or too much memory (FL-DATA-SIZE).
    """
    with _SLOTS, tempfile.TemporaryDirectory(prefix="fabric-fl-table-") as folder:
        result, refused = _run_and_wait_for_reply(seconds, (max_bytes, folder, function, arguments))
    if refused is not None:
        message, code, remedy = refused
        raise TableError(message, code=code, remedy=remedy)
    answer: T = result
    return answer


def seconds_for(size: int) -> float:
    """Return the time limit, in seconds, for reading a table of `size` bytes in a subprocess."""
    return MAX_SECONDS + size / _BYTES_A_SECOND


def _run_and_wait_for_reply(seconds: float, work: tuple[Any, ...]) -> Any:
    """Run a call in a new subprocess, wait up to `seconds` for its (result, error) reply, and kill the process."""
    receiver, sender = multiprocessing.Pipe(duplex=False)
    process = _start_subprocess((sender, *work))
    sender.close()
    try:
        if not receiver.poll(seconds):
            raise _table_too_large_error(f"took longer than {seconds:g} seconds")
        return receiver.recv()
    except EOFError as error:  # A library may abort if it gets no memory, but a process can end for other reasons.
        raise _table_too_large_error("ended the process that read it, perhaps for lack of memory") from error
    finally:
        receiver.close()
        process.kill()
        process.join()


def _start_subprocess(arguments: tuple[Any, ...]) -> BaseProcess:
    """Start the subprocess that reads a table: from a preloaded fork server if possible, otherwise by spawning."""
    process: BaseProcess
    if portability.is_posix():
        server = multiprocessing.get_context("forkserver")
        server.set_forkserver_preload(_PRELOADED_MODULES)
        # The fork server needs a socket in the temporary folder. That fails if the path is too long or was deleted.
        with suppress(OSError):
            process = server.Process(target=_subprocess_main, args=arguments, daemon=True)
            process.start()
            return process
    process = multiprocessing.get_context("spawn").Process(target=_subprocess_main, args=arguments, daemon=True)
    process.start()
    return process


def _subprocess_main(
    sender: Connection, max_bytes: int, folder: str, function: Callable[..., Any], arguments: tuple[Any, ...]
) -> None:
    """In the subprocess, limit its memory, call the function, and send the result or the error through the pipe."""
    too_large = _table_too_large_error("took too much memory")
    portability.limit_memory(max_bytes)
    tempfile.tempdir = folder  # the parent deletes it, also after killing this process
    try:
        sender.send((function(*arguments), None))
    except FabricFLError as error:
        sender.send((None, (error.message, error.code, error.remedy)))
    except MemoryError:
        sender.send((None, (too_large.message, too_large.code, too_large.remedy)))
    except Exception:  # This is a bug, whose details go to the web server's log.
        logger.exception("a table could not be read")
        remedy = "Save it as CSV, with names above the columns, and add it again."
        sender.send((None, ("this table could not be read", "FL-DATA-TABLE", remedy)))


def _table_too_large_error(why: str) -> TableError:
    remedy = "Remove the columns and sheets that are not needed, and add it again."
    return TableError(f"this table could not be read: it {why}", code="FL-DATA-SIZE", remedy=remedy)
