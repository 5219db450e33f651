"""Start several workers as forks of one process that has imported a library, so that it is loaded only once.

The user's process cannot be forked, because TensorFlow has usually started its threads there. The fork server of
`multiprocessing` would import the user's program, could not be given environment variables, and would keep running
after the local network has been closed.
"""

from __future__ import annotations

import logging
import multiprocessing
import os
import select
import signal
import sys
import threading
import warnings
from collections.abc import Mapping, Sequence
from contextlib import suppress
from multiprocessing.connection import Connection, wait
from pathlib import Path
from typing import Any

import numpy as np
from loky.backend.process import LokyProcess

from fabric_fl.sdk import worker_process


def fork_workers(
    count: int, modules: Sequence[str], environment: Mapping[str, str]
) -> list[tuple[Connection, ForkedProcess]]:
    """Start a fork server without waiting for it, and return each worker's pipe and process. This needs Linux.

    Args:
        count: The number of workers.
        modules: What the server imports, as in `Worker.preload`. The import must not start a thread or a process,
            or open a GPU.
        environment: The environment variables of the server and its workers.
    """
    pipes, their_pipes = zip(*(multiprocessing.Pipe() for _ in range(count)), strict=True)
    reports, their_reports = zip(*(multiprocessing.Pipe(duplex=False) for _ in range(count)), strict=True)
    start_method = multiprocessing.get_start_method(allow_none=True)
    arguments = (their_pipes, their_reports, os.getpid(), start_method, Path.cwd(), modules)
    server = LokyProcess(target=_serve_forks, args=arguments, env=environment)
    server.start()
    for end in (*their_pipes, *their_reports):
        end.close()
    return [(pipe, ForkedProcess(server, pipe, own, reports)) for pipe, own in zip(pipes, reports, strict=True)]


class ForkedProcess:
    """A fork server's child, with the attributes of `multiprocessing.Process` that `Worker` needs.

    While the server is still importing, there is no child yet. `pid` and `terminate` then refer to the server.

    Args:
        server: The fork server.
        pipe: The pipe to the child. If the server has died, an open pipe shows that the child still runs.
        reports: The pipe on which the server sends the child's process ID, and later its exit code.
        all_reports: The `reports` of all the server's children. When `join` has closed them all, it joins the server.
    """

    def __init__(
        self, server: LokyProcess, pipe: Connection, reports: Connection, all_reports: Sequence[Connection]
    ) -> None:
        self._server, self._pipe, self._reports, self._all_reports = server, pipe, reports, all_reports
        self._lock = threading.Lock()
        self._pid: int | None = None
        self._exitcode: int | None = None

    @property
    def pid(self) -> int:
        """The process ID."""
        self._read_reports()
        return self._pid or int(self._server.pid)

    @property
    def exitcode(self) -> int | None:
        """The exit status, or the negative number of the signal that ended the process; None while it runs."""
        self._read_reports()
        return self._exitcode

    def is_alive(self) -> bool:
        """Return whether the process runs, or is still to be started."""
        return self.exitcode is None

    def terminate(self) -> None:
        """Kill the process and its children, unless it has ended."""
        if self.is_alive():
            pid = self.pid
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)  # A process that is still starting has no group yet.
            worker_process.kill_group(pid)

    def join(self) -> None:
        """Wait until the process has ended."""
        self._read_reports(timeout=None)
        self._reports.close()
        if all(reports.closed for reports in self._all_reports):
            self._server.join()

    def _read_reports(self, timeout: float | None = 0) -> None:
        with self._lock:
            try:
                while self._exitcode is None and self._reports.poll(timeout):
                    self._pid, self._exitcode = self._reports.recv()
            except EOFError:  # The server has died. A child in a long native call would not notice that.
                if self._pid is not None and _is_connected(self._pipe):  # A dead child's ID may have been reused.
                    worker_process.kill_group(self._pid)
                self._server.join()
                self._exitcode = self._server.exitcode or -signal.SIGKILL


def _is_connected(pipe: Connection) -> bool:
    poller = select.poll()
    poller.register(pipe, select.POLLHUP)
    return not poller.poll(0)


def _serve_forks(
    pipes: Sequence[Connection],
    reports: Sequence[Connection],
    parent: int,
    start_method: str | None,
    directory: Path,
    modules: Sequence[str],
) -> None:
    """Import the modules, fork a worker for each pipe, and send the parent each worker's process ID and exit code.

    The server ends when all workers have ended, or when the parent has.
    """
    worker_process.leave_terminal()
    has_imported = threading.Event()
    watcher = threading.Thread(target=_end_with_parent, args=(parent, has_imported), daemon=True)
    watcher.start()
    _preload_quietly(directory, modules)
    has_imported.set()
    watcher.join()  # A process with several threads cannot be forked safely.
    running: dict[Any, Connection] = {}
    try:
        for pipe, own in zip(pipes, reports, strict=True):
            others = [end for end in (*pipes, *reports) if end is not pipe]
            arguments = (pipe, others, os.getpid(), start_method)
            worker = multiprocessing.get_context("fork").Process(target=_serve_as_fork, args=arguments)
            worker.start()
            pipe.close()
            own.send((worker.pid, None))
            running[worker] = own
        while running and os.getppid() == parent:
            wait([worker.sentinel for worker in running], worker_process.WATCH_S)
            for worker in [worker for worker in running if not worker.is_alive()]:
                worker_process.kill_group(worker.pid)
                running.pop(worker).send((worker.pid, worker.exitcode))
    finally:  # A normal exit would wait for the workers, which wait for this process to end.
        worker_process.kill_group(os.getpid())


def _end_with_parent(parent: int, until: threading.Event) -> None:
    while not until.wait(worker_process.WATCH_S):
        if os.getppid() != parent:
            worker_process.kill_group(os.getpid())


def _preload_quietly(directory: Path, modules: Sequence[str]) -> None:
    """Import the modules without their warnings and log records, which the parent's own import has shown."""
    logging.root.addHandler(placeholder := logging.NullHandler())  # This also keeps libraries from adding handlers.
    with warnings.catch_warnings(action="ignore"):
        worker_process.preload(sys.path, directory, modules)
    logging.root.removeHandler(placeholder)


def _serve_as_fork(pipe: Connection, others: Sequence[Connection], server: int, start_method: str | None) -> None:
    for end in others:
        end.close()
    np.random.seed()  # Otherwise all forks would draw the same numbers.
    worker_process.serve(pipe, server, start_method)
