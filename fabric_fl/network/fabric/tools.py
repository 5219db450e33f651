"""Run Fabric's command-line tools with a time limit and without inherited Fabric settings, and retry them."""

from __future__ import annotations

import os
import re
import subprocess
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network.consortium import Consortium, Versions
from fabric_fl.network.errors import EngineError, NotReadyError
from fabric_fl.network.program import program_environment

_SECONDS = 60.0
_PAUSE_SECONDS = 0.2
_ANSI = re.compile(r"\x1b\[[0-9;]*m")


class ToolError(EngineError):
    """A program of Fabric's failed.

    Attributes:
        output: All that it printed.
    """

    code = "FL-NETWORK-FABRIC"
    remedy = (
        "`fabric-fl network logs` shows the messages of the network's processes; `fabric-fl network up` continues "
        "from here."
    )

    def __init__(self, message: str, output: str, remedy: str | None = None) -> None:
        super().__init__(message, remedy=remedy)
        self.output = output


@dataclass(frozen=True)
class Tools:
    """Runs Fabric's programs, whose paths `programs` holds by name."""

    programs: Mapping[str, Path]

    def run(self, program: str, *arguments: str | Path, environment: Mapping[str, str] | None = None) -> str:
        """Run a program to its end and return what it printed to stdout.

        Raises:
            ToolError: The program failed, or did not end in time.
        """
        command = [str(self.programs[program]), *map(str, arguments)]
        shown = " ".join([program, *(str(argument) for argument in arguments[:3])])
        try:
            done = subprocess.run(
                command,
                env={**program_environment(os.environ), **(environment or {})},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                errors="replace",
                timeout=_SECONDS,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise ToolError(f"{shown} did not end within {_SECONDS:.0f} s", "") from error
        except OSError as error:
            raise ToolError(f"{shown} cannot be started: {error.strerror}", "") from error
        if done.returncode:
            output = _ANSI.sub("", f"{done.stdout}\n{done.stderr}").strip()
            raise ToolError(f"{shown}: {_last_error_line(output)}", output)
        return done.stdout

    def version(self) -> tuple[int, int, int]:
        """Return the installed Fabric version (major, minor, patch), as `peer version` prints it.

        Raises:
            ToolError: `peer version` prints no version.
        """
        output = self.run("peer", "version")
        match = re.search(r"Version: v?(\d+)\.(\d+)\.(\d+)", output)
        if match is None:
            raise ToolError(f"peer version says {output.strip().splitlines()[:1]}, which is not a version", output)
        major, minor, patch = map(int, match.groups())
        return major, minor, patch


def nodes_version(tools: Tools, consortium: Consortium, runtime: str) -> tuple[int, int]:
    """Return the (major, minor) Fabric version that the peers and orderers run.

    With Docker, this is the version configured for the images. Otherwise it is that of the installed `peer` program.
    """
    if runtime == "docker":
        return (consortium.fabric or Versions()).minor
    return tools.version()[:2]


def retry_until(act: Callable[[], str], deadline: float, startup_error: Callable[[], str]) -> str:
    """Retry a call to a Fabric program until it succeeds, the deadline passes or a node fails to start.

    Args:
        act: The call, which raises ToolError on failure.
        deadline: Time by `time.monotonic` at which to give up.
        startup_error: Returns a message about a program that cannot start, which ends the retries; "" if none.

    Raises:
        NotReadyError: The call did not succeed in time.
    """
    while True:
        try:
            return act()
        except ToolError as error:
            if dead := startup_error():
                raise NotReadyError(dead) from error
            if time.monotonic() > deadline:
                raise NotReadyError(error.message, remedy=error.remedy) from error
        time.sleep(_PAUSE_SECONDS)


def _last_error_line(output: str) -> str:
    lines = [line for line in output.splitlines() if line.strip()]
    errors = [line for line in lines if line.startswith(("Error:", "osnadmin: error:"))]
    return (errors or lines or ["it printed nothing"])[-1]
