"""Start a deployment's programs in one folder, and wait for them. The benchmark's meter ends them."""

from __future__ import annotations

import os
import socket
import subprocess
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from bench.fashion.deployed import site


def is_listening(port: int) -> bool:
    """Return whether a server accepts connections on this port of the loopback interface."""
    with socket.socket() as probe:
        return probe.connect_ex((site.HOST, port)) == 0


class Workspace:
    """The folder, environment and processes of one deployment.

    Args:
        folder: The programs' working folder, which also gets their logs.
        python: The interpreter of the organisations' processes. Programs are looked for beside it.
        environment: The variables of all programs.
    """

    def __init__(self, folder: Path, python: str, environment: Mapping[str, str]) -> None:
        self.folder, self.python = folder, python
        self._environment = {**environment, "PATH": f"{Path(python).parent}{os.pathsep}{environment['PATH']}"}
        self._started: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, *command: object, **variables: object) -> subprocess.Popen[bytes]:
        """Start a program, with its output in NAME.log."""
        environment = self._environment | {key: str(value) for key, value in variables.items()}
        with (self.folder / f"{name}.log").open("ab") as log:
            self._started[name] = subprocess.Popen(
                list(map(str, command)),
                cwd=self.folder,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        return self._started[name]

    def call(self, name: str, *command: object) -> None:
        """Run a program to its end."""
        process = self.start(name, *command)
        self.wait_until(lambda: process.poll() == 0)

    def log(self, name: str) -> str:
        """Return what a program has printed."""
        return (self.folder / f"{name}.log").read_text(errors="replace")

    def wait_until(self, is_true: Callable[[], object]) -> None:
        """Wait for a condition; raise RuntimeError if a program fails first."""
        while not is_true():
            for name, process in self._started.items():
                if process.poll():
                    raise RuntimeError(f"{name} ended with status {process.returncode}:\n{self.log(name)[-3000:]}")
            time.sleep(0.1)
