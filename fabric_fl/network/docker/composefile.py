"""Generate compose.yaml, with one Docker Compose service for each of a network's programs.

The containers use the host's network, and mount the network's directory at the same path as on the host. So an address
in consortium.yaml means the same to containers, clients and the channel's configuration, and Fabric's programs read the
same files as they would natively.
"""

from __future__ import annotations

import hashlib
import os
from pathlib import Path
from typing import Any

import yaml

from fabric_fl.network.directory import Home
from fabric_fl.network.program import Container, Program, Recipe
from fabric_fl.network.supervision import LOG_FILES, LOG_MEGABYTES, STOP_SECONDS

# The official images declare these unused paths as volumes. A tmpfs on each keeps anonymous volumes from piling up.
_UNUSED = ("/etc/hyperledger/fabric", "/var/hyperledger")
# Compose gives a container the proxies of Docker's config.json, unless its service names these variables.
_WITHOUT_PROXIES = {
    name: "" for kind in ("http", "https", "ftp", "all", "no") for name in (f"{kind}_proxy", f"{kind.upper()}_PROXY")
}


def project(home: Home) -> str:
    """Return the Compose project name of this network, derived from its directory."""
    return f"fabric-fl-{hashlib.sha256(os.fsencode(home.root)).hexdigest()[:12]}"


def render(home: Home, programs: list[Program]) -> str:
    """Return the text of compose.yaml, with one service for each program that has a container."""
    services = {
        program.name: _compose_service(home, program, program.container)
        for program in programs
        if program.container is not None
    }
    return yaml.safe_dump(_escape_dollars({"name": project(home), "services": services}), sort_keys=False)


def build(dockerfile: Path, recipe: Recipe | None = None) -> dict[str, Any]:
    """Return the `build` section of a Compose service for a Dockerfile."""
    arguments = {"args": dict(recipe.arguments)} if recipe is not None and recipe.arguments else {}
    return {"context": str(dockerfile.parents[1]), "dockerfile": str(dockerfile), **arguments}


def _compose_service(home: Home, program: Program, container: Container) -> dict[str, Any]:
    """Return the compose.yaml service definition that runs one program in its container."""
    return {
        "image": container.image,
        **({"build": build(container.build, container.recipe)} if container.build else {}),
        **({"command": list(container.command)} if container.command else {}),
        # the operator's ID, so that containers can read the keys, and the operator owns what they write
        "user": f"{os.getuid()}:{os.getgid()}",
        "working_dir": str(home.root),
        "network_mode": "host",
        "environment": _WITHOUT_PROXIES | dict(program.environment),
        "volumes": [
            *(_bind_mount(home, path, read_only=True) for path in container.reads),
            *(_bind_mount(home, path, read_only=False) for path in container.writes),
        ],
        "read_only": True,
        "tmpfs": ["/tmp", *_UNUSED],  # noqa: S108 -- the container's own
        "cap_drop": ["ALL"],
        "security_opt": ["no-new-privileges:true"],
        # Docker waits 0.1 s before a restart, and doubles the wait up to a minute.
        "restart": "unless-stopped",
        "stop_signal": "SIGTERM",
        "stop_grace_period": f"{STOP_SECONDS}s",
        "healthcheck": {
            "test": ["CMD", *container.alive],
            "interval": "10s",
            "timeout": "30s",  # On a busy machine, Docker needs seconds to start the check.
            "retries": 3,
            "start_period": "30s",
        },
        "logging": {
            "driver": "json-file",
            "options": {"max-size": f"{LOG_MEGABYTES}m", "max-file": str(LOG_FILES)},
        },
    }


def _bind_mount(home: Home, path: str, *, read_only: bool) -> dict[str, Any]:
    """Return a Compose bind mount for a path in the network's directory, at the same path in the container."""
    there = str(home.root / path)
    return {
        "type": "bind",
        "source": there,
        "target": there,
        **({"read_only": True} if read_only else {}),
        # fail on a missing path, instead of creating an empty directory owned by root
        "bind": {"create_host_path": False},
    }


def _escape_dollars(value: Any) -> Any:
    """Double every dollar sign: a single one is a variable to Compose."""
    if isinstance(value, str):
        return value.replace("$", "$$")
    if isinstance(value, dict):
        return {name: _escape_dollars(item) for name, item in value.items()}
    return [_escape_dollars(item) for item in value] if isinstance(value, list) else value
