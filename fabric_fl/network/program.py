"""Data classes for a network's processes: how each is started, natively or in a container, and its status."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from fabric_fl.network.consortium import Address

_FABRIC_VARIABLES = re.compile(r"(CORE|ORDERER|FABRIC|CHAINCODE)_")
_PROXIES = re.compile(r"(http|https|all|grpc|no)_proxy", re.IGNORECASE)


@dataclass(frozen=True)
class Recipe:
    """How one of fabric-fl's own images is built.

    Attributes:
        file: The Dockerfile's path in a checkout.
        arguments: The values of its `ARG` instructions.
        substitute: A larger image that also serves, if this one cannot be built here; "" if there is none.
        libraries: The digest of the files that choose its libraries, if its tag does not depend on them; otherwise "".
    """

    file: str
    arguments: Mapping[str, str] = field(default_factory=dict)
    substitute: str = ""
    libraries: str = ""


@dataclass(frozen=True)
class Container:
    """How a program runs where the network runs in Docker.

    Attributes:
        image: Image name with its tag.
        command: Command to run; empty for the image's default.
        reads: Paths to mount read-only, relative to the network's directory.
        writes: Paths to mount writable, relative to the network's directory.
        alive: Health check command, which exits with 0 while the program is serving.
        build: Dockerfile of the image, whose folder's parent is the build context; None if it is not here.
        recipe: How the image is built; None if it is pulled.
    """

    image: str
    command: tuple[str, ...]
    reads: tuple[str, ...]
    writes: tuple[str, ...]
    alive: tuple[str, ...]
    build: Path | None = None
    recipe: Recipe | None = None


@dataclass(frozen=True)
class Program:
    """One long-running process of a network.

    Attributes:
        name: Its name in `status`, `logs` and `restart`.
        command: Command line, run in the network's directory.
        listens: Addresses on which it will listen, by their field in consortium.yaml.
        container: Its container, if the network runs in Docker.
    """

    name: str
    command: tuple[str, ...]
    environment: Mapping[str, str] = field(default_factory=dict)
    listens: Mapping[str, Address] = field(default_factory=dict)
    container: Container | None = None


@dataclass(frozen=True)
class ProcessStatus:
    """A program's state in supervisord's words; pid 0 when it does not run.

    Attributes:
        restarts: How often Docker has restarted its container since the last command started it; None without one.
        health: The result of its container's health check: starting, healthy or unhealthy; "" without one.
    """

    name: str
    state: str
    pid: int
    uptime_s: int
    detail: str
    restarts: int | None = None
    health: str = ""


def program_environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Return a copy of the environment without Fabric's configuration and proxy variables, for starting nodes.

    Otherwise, client settings that a user has sourced from `.network/org1/env` would apply to every node. A node that
    needs a proxy gets it from `fabric.proxy`.
    """
    return {
        name: value
        for name, value in environ.items()
        if not _FABRIC_VARIABLES.match(name) and not _PROXIES.fullmatch(name)
    }
