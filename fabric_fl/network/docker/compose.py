"""Start, restart and stop the network's programs as containers, with Docker Compose."""

from __future__ import annotations

import datetime
import json
import os
from collections.abc import Callable, Sequence
from typing import Any

from fabric_fl.network.directory import Home
from fabric_fl.network.docker.client import Docker
from fabric_fl.network.docker.composefile import project, render
from fabric_fl.network.errors import DockerError, NoNetworkError
from fabric_fl.network.program import ProcessStatus, Program
from fabric_fl.network.supervision import STOP_SECONDS
from hlf.mspdir import make_private
from hlf.osutil.atomic_write import PRIVATE, write_atomically

_IMAGE_SECONDS = 900.0  # A build or pull downloads the image.
_UP_SECONDS = 120.0
_SERVICE = "com.docker.compose.service"
_PROJECT = "com.docker.compose.project"
# Docker's states, translated to supervisord's, which `status` shows.
_STATES = {"running": "RUNNING", "restarting": "BACKOFF", "created": "STARTING", "paused": "STOPPED"}


class Compose:
    """Starts, inspects and stops one network's containers.

    Args:
        home: The network's directory.
        docker: The Docker client; by default it is looked up on first use.
    """

    def __init__(self, home: Home, docker: Docker | None = None) -> None:
        self._home = home
        self._found = docker

    def is_running(self) -> bool:
        """Return whether the network has any containers, including stopped ones."""
        return bool(self._container_ids())

    def processes(self) -> list[ProcessStatus]:
        """Return the state of every container; none if the network is down. Raise `DockerError` if Docker fails."""
        ids = self._container_ids()
        containers: list[dict[str, Any]] = json.loads(self._docker.run("inspect", *ids)) if ids else []
        return sorted(map(_container_status, containers), key=lambda program: program.name)

    def startup_error(self) -> str:
        """Return an error message if one of the network's containers has exited or keeps restarting; otherwise ""."""
        for process in self.processes():
            if process.state in ("BACKOFF", "EXITED"):
                return f"{process.name} ended as soon as it was started: {self._last_log_line(process.name)}"
        return ""

    def prepare(self, programs: Sequence[Program], notify: Callable[[str], None]) -> None:
        """Build or pull all missing images, and report each through `notify`.

        Raises:
            DockerError: An image can be neither built nor pulled.
        """
        images = {
            program.container.image: program.container.build for program in programs if program.container is not None
        }
        for image, source in images.items():
            if self._docker.has_image(image):
                continue
            if source is not None:
                notify(f"Building the image {image} from {source}.")
                folder = str(source.parents[1])
                self._docker.run("build", "--file", str(source), "--tag", image, folder, seconds=_IMAGE_SECONDS)
            elif "/" not in image:
                what, folder = ("store", "deploy") if image.startswith("fabric-fl:") else ("chaincode", "chaincode")
                raise DockerError(
                    f"the image {image} of the {what} is not here, and its Dockerfile is not beside the package",
                    remedy=f"In a checkout of this version: docker build --file {folder}/Dockerfile --tag {image} .",
                )
            else:
                notify(f"Pulling the image {image}.")
                self._docker.run("pull", "--quiet", image, seconds=_IMAGE_SECONDS)

    def run(self, programs: Sequence[Program]) -> None:
        """Write compose.yaml for `programs`, start the missing containers, and stop those no longer listed.

        Raises:
            DockerError: Docker refused.
        """
        for program in programs:
            for path in program.container.writes if program.container is not None else ():
                # Create the folder first: if Docker created it, root would own it.
                make_private(self._home.root / path)
        write_atomically(self._home.compose_file, render(self._home, list(programs)), mode=PRIVATE)
        self._run_docker_compose("up", "--detach", "--no-build", "--remove-orphans", seconds=_UP_SECONDS)

    def stop(self, name: str) -> None:
        """Stop the container of one of the network's programs."""
        self._run_docker_compose("stop", "--timeout", str(STOP_SECONDS), name, seconds=_UP_SECONDS)

    def restart(self, name: str) -> None:
        """Restart the container of one of the network's programs.

        Raises:
            NoNetworkError: There is no such program.
        """
        known = [process.name for process in self.processes()]
        if name not in known:
            listed = f"known are {', '.join(known)}" if known else "the network is down"
            raise NoNetworkError(f"there is no program {name}: {listed}")
        self._run_docker_compose("restart", "--timeout", str(STOP_SECONDS), name, seconds=_UP_SECONDS)

    def shutdown(self) -> None:
        """Stop and remove all containers. Their data stays in the network's directory."""
        self._run_docker_compose("down", "--timeout", str(STOP_SECONDS), "--remove-orphans", seconds=_UP_SECONDS)

    def log_command(self, name: str | None, lines: int, *, follow: bool) -> list[str]:
        """Return the command that prints the programs' logs.

        Raises:
            NoNetworkError: There is no such program.
        """
        if name is not None and name not in [process.name for process in self.processes()]:
            raise NoNetworkError(f"there is no log of {name}")
        arguments = ["logs", "--no-color", "--tail", str(lines), *(["--follow"] if follow else [])]
        return [str(self._docker.program), *self._compose_arguments(), *arguments, *([name] if name else [])]

    @property
    def _docker(self) -> Docker:
        if self._found is None:
            self._found = Docker.find(os.environ)
        return self._found

    def _compose_arguments(self) -> list[str]:
        return ["compose", "--project-name", project(self._home), "--file", str(self._home.compose_file)]

    def _run_docker_compose(self, *arguments: str, seconds: float) -> str:
        return self._docker.run(*self._compose_arguments(), *arguments, seconds=seconds)

    def _container_ids(self) -> list[str]:
        return self._docker.run(
            "ps", "--all", "--quiet", "--no-trunc", "--filter", f"label={_PROJECT}={project(self._home)}"
        ).split()

    def _last_log_line(self, name: str) -> str:
        output = self._run_docker_compose(
            "logs", "--no-color", "--no-log-prefix", "--tail", "1", name, seconds=20
        ).strip()
        return output.splitlines()[-1] if output else "it printed nothing"


def _container_status(container: dict[str, Any]) -> ProcessStatus:
    """Convert a container's `docker inspect` output to a `ProcessStatus`."""
    state = container["State"]
    health = state.get("Health", {}).get("Status", "")
    words = [state["Status"], health, f"restarted {count} times" if (count := container.get("RestartCount")) else ""]
    return ProcessStatus(
        name=container["Config"]["Labels"][_SERVICE],
        state=_STATES.get(state["Status"], "EXITED"),
        pid=state["Pid"],
        uptime_s=_seconds_since(state["StartedAt"]) if state["Pid"] else 0,
        detail=", ".join(filter(None, words)),
    )


def _seconds_since(moment: str) -> int:
    """Return the whole seconds since one of Docker's RFC 3339 timestamps, whose nanoseconds are ignored."""
    began = datetime.datetime.fromisoformat(moment[:19]).replace(tzinfo=datetime.UTC)
    return max(0, int((datetime.datetime.now(datetime.UTC) - began).total_seconds()))
