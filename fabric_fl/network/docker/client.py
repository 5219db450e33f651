"""Find and run the `docker` program, with a time limit for every call."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from fabric_fl.network.errors import DockerError

DESKTOP_REMEDY = (
    "On Docker Desktop, the nodes answer only with host networking, which needs version 4.34 or newer. Switch it on "
    "under Settings, Resources, Network."
)
_ANSWER_SECONDS = 20.0
_OLDEST_API = (1, 41)  # that of Docker Engine 20.10
_SHOWN_LINES = 20  # A failed build names its cause well before its last line.
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
_WITHOUT_DOCKER = "or leave FABRIC_RUNTIME out to run without containers."
_ENGINE_REMEDY = f"Install Docker Engine from Docker's own packages, {_WITHOUT_DOCKER}"


@dataclass(frozen=True)
class Docker:
    """Runs the `docker` executable at the path `program`. `system` has its engine's system and security options."""

    program: Path
    system: str = ""

    @classmethod
    def find(cls, environ: Mapping[str, str] = os.environ) -> Docker:
        """Find `docker` on PATH, and check that its daemon and Compose respond.

        Raises:
            DockerError: Docker is not installed, its daemon does not answer, or Docker Compose is missing.
        """
        program = shutil.which("docker", path=environ.get("PATH", ""))
        if program is None:
            raise DockerError(
                "FABRIC_RUNTIME=docker, and there is no docker on the PATH",
                remedy=f"Install Docker with its Compose plugin, {_WITHOUT_DOCKER}",
            )
        docker = cls(Path(program))
        try:
            system = docker.run("info", "--format", "{{.OperatingSystem}} {{.SecurityOptions}}")
        except DockerError as error:
            remedy = f"Start Docker and check that your user may run `docker info`, {_WITHOUT_DOCKER}"
            if docker.is_podman:  # Its `info` has other fields.
                remedy = f"fabric-fl has not been tested on Podman. {_ENGINE_REMEDY}"
            raise DockerError(error.message, remedy=remedy) from error
        try:
            docker.run("compose", "version", "--short")
        except DockerError as error:
            raise DockerError(
                f"docker has no Compose: `docker compose version` fails{_separate_compose(environ)}",
                remedy="Install Compose 2 or newer as a plugin: docker-compose-plugin among Docker's own packages, or "
                "the program docker-compose in ~/.docker/cli-plugins.",
            ) from error
        return cls(docker.program, system)

    @property
    def is_desktop(self) -> bool:
        """Whether the engine is Docker Desktop's, which runs in a virtual machine."""
        return "Docker Desktop" in self.system

    @property
    def is_podman(self) -> bool:
        """Whether the program is Podman under Docker's name, or a client of Podman's service."""
        with suppress(DockerError):
            return "podman" in f"{self.program.resolve().name} {self.run('version')}".lower()
        return False

    def untested(self) -> dict[str, str]:
        """Return advice for each trait of this engine with which fabric-fl has not been tested, by its name."""
        is_snap = "Ubuntu Core" in self.system or self.program.resolve().name == "snap"
        traits = (
            (self.is_desktop, "Docker Desktop", DESKTOP_REMEDY),
            (
                "name=selinux" in self.system,
                "Docker with SELinux",
                f"If the nodes cannot read their keys, label the network's folder for containers, {_WITHOUT_DOCKER}",
            ),
            (is_snap, "Docker from Ubuntu's snap", f"Its containers may not be permitted to start. {_ENGINE_REMEDY}"),
            (self.is_podman, "Podman", _ENGINE_REMEDY),
        )
        return {name: advice for applies, name, advice in traits if applies}

    def require_supported(self) -> None:
        """Raise `DockerError` if the engine is too old, or if its containers cannot run as this user."""
        # Other engines that serve Docker's API have their own version numbers.
        answer = self.run("version", "--format", "{{.Server.APIVersion}} {{.Server.Version}}")
        if (found := re.match(r"(\d+)\.(\d+) (\S+)", answer)) and (int(found[1]), int(found[2])) < _OLDEST_API:
            raise DockerError(
                f"Docker Engine {found[3]} is too old", remedy=f"Install version 20.10 or newer, {_WITHOUT_DOCKER}"
            )
        for option, kind in (("name=rootless", "is rootless"), ("name=userns", "remaps user IDs")):
            if option in self.system:
                raise DockerError(
                    f"this Docker {kind}, so its containers could not read your keys",
                    remedy=f"Use an engine that runs as root and keeps user IDs, {_WITHOUT_DOCKER}",
                )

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
            output = b"\n".join(filter(None, (error.stdout, error.stderr))).decode(errors="replace")
            problem = f"{shown} did not end within {seconds:.0f} s"
            if arguments[0] == "build":
                raise _build_error(problem, output) from error
            remedy = "Check that Docker answers and can reach its registry, and run the command again."
            raise DockerError(problem, remedy=remedy) from error
        except OSError as error:
            raise DockerError(f"{shown} cannot be started: {error.strerror}") from error
        if done.returncode:
            output = f"{done.stdout}\n{done.stderr}"
            if arguments[0] == "build":
                raise _build_error(f"{shown} failed", output)
            lines = _lines(output)
            raise DockerError(f"{shown}: {lines[-1].strip() if lines else f'exit code {done.returncode}'}")
        return done.stdout

    def has_image(self, image: str) -> bool:
        """Return whether a Docker image is present on this machine."""
        try:
            self.run("image", "inspect", image)
        except DockerError:
            return False
        return True

    def labels(self, image: str) -> dict[str, str]:
        """Return the labels of an image that is present on this machine."""
        settings = json.loads(self.run("image", "inspect", "--format", "{{json .Config}}", image) or "{}")
        return settings.get("Labels") or {}


def _lines(output: str) -> list[str]:
    return [line for line in _COLOUR.sub("", output).splitlines() if line.strip()]


def _build_error(problem: str, output: str) -> DockerError:
    return DockerError(
        "\n  ".join([f"{problem}. Its last lines are:", *_lines(output)[-_SHOWN_LINES:]]),
        remedy="Correct what these lines name, and run the command again. A build downloads packages, so "
        "behind a proxy, Docker needs it under `proxies` in ~/.docker/config.json.",
    )


def _separate_compose(environ: Mapping[str, str]) -> str:
    """Return a clause that says why the program `docker-compose` does not serve; "" if it is not installed."""
    if program := shutil.which("docker-compose", path=environ.get("PATH", "")):
        with suppress(DockerError):
            version = Docker(Path(program)).run("version", "--short").strip()
            return f", and docker-compose {version} is {'too old' if version.startswith('1.') else 'not its plugin'}"
    return ""
