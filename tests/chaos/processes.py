"""A company's process, which is started again whenever it fails, as by a service."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from chaos.firewall import group_of

_RESTART_S = 1.0
_RESTART_JOB_S = 3.0


class Process:
    """One part of a company, with its children. It does not start while a fault holds it.

    Attributes:
        has_finished: Whether it is a job that has returned its result.
    """

    def __init__(
        self, company: int, part: str, command: Sequence[str], folder: Path, variables: Mapping[str, str], log: Path
    ) -> None:
        self.company = company
        self.part = part
        self.log = log
        self.has_finished = False
        self._command = ["setpriv", f"--regid={group_of(company)}", "--clear-groups", *command]
        self._folder = folder
        self._variables = variables
        self._child: subprocess.Popen[bytes] | None = None
        self._holds = 0
        self._freezes = 0
        self._not_before = 0.0

    @property
    def pid(self) -> int | None:
        return None if self._child is None else self._child.pid

    def tend(self) -> None:
        """Note whether it has ended, and start it if that is due."""
        if self._child is not None and self._child.poll() is not None:
            self.has_finished = self.part == "job" and self._child.returncode == 0
            self.kill()
            self._not_before = time.monotonic() + (_RESTART_JOB_S if self.part == "job" else _RESTART_S)
        is_held = self._holds or self._freezes or time.monotonic() < self._not_before
        if self._child is None and not (self.has_finished or is_held):
            with self.log.open("a") as log:
                print(f"{time.strftime('%H:%M:%S')} started", file=log, flush=True)
                self._child = subprocess.Popen(
                    self._command,
                    cwd=self._folder,
                    env=self._variables,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )

    def kill(self) -> None:
        if self._child is not None:
            self.send(signal.SIGKILL)
            self._child.wait()
            self._child = None

    def hold(self) -> None:
        """Kill it, and keep it down until `release`."""
        self._holds += 1
        self.kill()

    def release(self) -> None:
        self._holds -= 1

    def freeze(self) -> None:
        self._freezes += 1
        self.send(signal.SIGSTOP)

    def thaw(self) -> None:
        self._freezes -= 1
        if not self._freezes:
            self.send(signal.SIGCONT)

    def send(self, number: signal.Signals) -> None:
        """Send a signal to it and its children."""
        if self._child is not None:
            with suppress(ProcessLookupError):
                os.killpg(self._child.pid, number)
