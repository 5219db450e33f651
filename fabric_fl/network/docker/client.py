"""Find and run the `docker` program, with a time limit for every call."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network.errors import DockerError

_ANSWER_SECONDS = 20.0


@dataclass(frozen=True)
class Docker:
    """Runs the `docker` executable at the path `program`."""

    program: Path

    @classmethod
    def find(cls, environ: Mapping[str, str] = os.environ) -> Docker:
        """Find `docker` on PATH, and check that its daemon and Compose respond.

        Raises:
            DockerError: Docker is not installed, its daemon does not answer, or Docker Compose is missing.
        """
        program = shutil.which("docker", path=environ.get("PATH", ""))
        if program is None:
            raise DockerError("FABRIC_RUNTIME=docker, and there is no docker on the PATH")
        docker = cls(Path(program))
        docker.run("info", "--format", "{{.ServerVersion}}")
        try:
            docker.run("compose", "version", "--short")
        except DockerError as error:
            raise DockerError("docker has no Compose: `docker compose version` fails") from error
        return docker

    def run(self, *arguments: str, seconds: float = _ANSWER_SECONDS) -> str:
        """Run a Docker command and return its standard output.

        Raises:
            DockerError: The command failed, or did not end in time.
        """
        shown = " ".join(
            ["docker", *(argument for argument in arguments[:4] if not argument.startswith(("-", "/", "{")))]
        )
        try:
            done = subprocess.run(
                [str(self.program), *arguments],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                errors="replace",
                timeout=seconds,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise DockerError(f"{shown} did not end within {seconds:.0f} s") from error
        except OSError as error:
            raise DockerError(f"{shown} cannot be started: {error.strerror}") from error
        if done.returncode:
            lines = [line for line in f"{done.stdout}\n{done.stderr}".splitlines() if line.strip()]
            raise DockerError(f"{shown}: {lines[-1].strip() if lines else f'exit code {done.returncode}'}")
        return done.stdout

    def has_image(self, image: str) -> bool:
        """Return whether a Docker image is present on this machine."""
        try:
            self.run("image", "inspect", image)
        except DockerError:
            return False
        return True
