"""The common interface of the two process managers, supervisord and Docker Compose."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from fabric_fl.network.directory import Home
from fabric_fl.network.docker.compose import Compose
from fabric_fl.network.program import ProcessStatus, Program
from fabric_fl.network.supervision import Supervisor


class Runner(Protocol):
    """Starts, monitors and stops a network's programs."""

    def is_running(self) -> bool:
        """Whether anything was started and not ended."""

    def processes(self) -> list[ProcessStatus]:
        """Return the state of every program; none when the network is down."""

    def startup_error(self) -> str:
        """Return a sentence about a program that ends as soon as it is started, "" while there is none."""

    def prepare(self, programs: Sequence[Program], notify: Callable[[str], None]) -> None:
        """Fetch what the programs need, such as images, and report progress through `notify`."""

    def run(self, programs: Sequence[Program]) -> None:
        """Make exactly `programs` run."""

    def restart(self, name: str) -> None:
        """End a program and start it again."""

    def shutdown(self) -> None:
        """End every program."""

    def log_command(self, name: str | None, lines: int, *, follow: bool) -> list[str]:
        """Return the command that prints the last lines of the programs' logs."""


def runner_of(home: Home, runtime: str | None = None) -> Runner:
    """Return what runs the network in `home`.

    Args:
        home: The network's directory.
        runtime: native or docker; None for that of the last `up`.
    """
    in_docker = Compose.file(home).exists() if runtime is None else runtime == "docker"
    return Compose(home) if in_docker else Supervisor(home)
