"""Check that Fabric's programs, or Docker if it is used, are installed, and that Fabric's versions match."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from fabric_fl.network.directory import Home
from fabric_fl.network.docker.client import Docker
from fabric_fl.network.doctor.finding import Finding, Weakness
from fabric_fl.network.engine import FABRIC_PROGRAMS, GET_FABRIC, find_program
from fabric_fl.network.errors import DockerError

_VERSION_ARGUMENT = {"configtxgen": "-version", "osnadmin": None}
_SECONDS = 10.0


def check_installed(
    environ: Mapping[str, str], needed: Sequence[str] = FABRIC_PROGRAMS, home: Home | None = None
) -> list[Finding]:
    """Return a finding for each required Fabric program that is not on PATH, in FABRIC_BIN or in a known folder."""
    remedy = f"{GET_FABRIC}. If you have it already, put its bin directory on PATH or into FABRIC_BIN."
    return [
        Finding(f"the program {name} was not found", remedy)
        for name in needed
        if find_program(name, environ, home) is None
    ]


def check_docker(environ: Mapping[str, str]) -> list[Finding]:
    """Return a finding if Docker does not respond, lacks Compose or is not supported, and warn if it is untested."""
    try:
        docker = Docker.find(environ)
        docker.require_supported()
    except DockerError as error:
        return [Finding(error.message, error.remedy)]
    return [Weakness(f"fabric-fl has not been tested on {name}", advice) for name, advice in docker.untested().items()]


def check_versions(environ: Mapping[str, str], home: Home | None = None) -> list[Finding]:
    """Find Fabric programs that are too old, or whose minor version differs from the peer's."""
    versions = {
        name: version(path) for name in FABRIC_PROGRAMS if (path := find_program(name, environ, home)) is not None
    }
    fabric_versions = {
        name: release for name, release in versions.items() if release and not name.startswith("fabric-ca-")
    }
    findings = [
        Finding(
            f"{name} is from Fabric {_format_version(release)}, which is too old", "Fabric 2.5 or newer is required."
        )
        for name, release in fabric_versions.items()
        if release[:2] < (2, 5)
    ]
    peer = fabric_versions.get("peer")
    findings += [
        Finding(
            f"{name} is from Fabric {_format_version(release)}, but peer is from {_format_version(peer)}",
            "Use programs of one release.",
        )
        for name, release in fabric_versions.items()
        if peer and release[:2] != peer[:2]
    ]
    return findings


def version(path: Path) -> tuple[int, ...]:
    """Return the version that a program prints, or an empty tuple if it prints none."""
    argument = _VERSION_ARGUMENT.get(path.name, "version")
    if argument is None:
        return ()
    try:
        done = subprocess.run([path, argument], capture_output=True, text=True, timeout=_SECONDS, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return ()
    match = re.search(r"Version: v?(\d+)\.(\d+)\.(\d+)", done.stdout + done.stderr)
    return tuple(map(int, match.groups())) if match else ()


def _format_version(version_: tuple[int, ...]) -> str:
    return ".".join(map(str, version_))
