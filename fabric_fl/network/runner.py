"""The common interface of the two process managers, supervisord and Docker Compose."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol

from fabric_fl.network.directory import Home
from fabric_fl.network.program import ProcessStatus, Program
from fabric_fl.network.supervision import Supervisor


class Runner(Protocol):
    """Starts, monitors and stops a network's programs."""

    def is_running(self) -> bool:
        """Return whether the network's processes have been started and not shut down."""

    def processes(self) -> list[ProcessStatus]:
        """Return the state of every program; none when the network is down."""

    def startup_error(self) -> str:
        """Return an error message if one of the network's programs exits right after starting; otherwise ""."""

    def prepare(self, programs: Sequence[Program], notify: Callable[[str], None]) -> None:
        """Get what is needed to start the network's processes, such as Docker images; report progress to `notify`."""

    def run(self, programs: Sequence[Program]) -> None:
        """Make exactly the listed processes run: start any that are stopped, and stop the network's other processes."""

    def stop(self, name: str) -> None:
        """Stop one of the network's programs until `restart` or `run`."""

    def restart(self, name: str) -> None:
        """Stop one of the network's programs, and start it again."""

    def shutdown(self) -> None:
        """Stop all of the network's programs."""

    def log_command(self, name: str | None, lines: int, *, follow: bool) -> list[str]:
        """Return the command that prints the last lines of the programs' logs."""

    def log_end(self, name: str) -> str:
        """Return the last lines of a program's log."""


def runner_of(home: Home, runtime: str | None = None) -> Runner:
    """Return a network's process manager: Compose if `runtime` is "docker"; for None, that of the last `up`."""
    if home.compose_file.exists() if runtime is None else runtime == "docker":
        from fabric_fl.network.docker.compose import Compose

        return Compose(home)
    return Supervisor(home)
