"""Choose whether a network runs on Hyperledger Fabric or on the built-in devnet, and locate Fabric's programs."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from fabric_fl.network.devnet import DevnetEngine
from fabric_fl.network.directory import Home
from fabric_fl.network.docker.client import DESKTOP_REMEDY, Docker
from fabric_fl.network.errors import EngineError
from fabric_fl.network.plan import NetworkPlan
from fabric_fl.network.program import Program
from fabric_fl.network.runner import Runner
from hlf.osutil import portability
from hlf.osutil.atomic_write import write_atomically

FABRIC_PROGRAMS = ("peer", "orderer", "configtxgen", "osnadmin", "fabric-ca-server", "fabric-ca-client")
# The command-line tools, which must be installed even with Docker: Fabric's images hold only the servers.
CLIENT_PROGRAMS = ("peer", "configtxgen", "osnadmin")
GET_FABRIC = "`fabric-fl network install` downloads Hyperledger Fabric"


class Engine(Protocol):
    """A ledger implementation, which writes its configuration and lists the programs that must run.

    Attributes:
        name: fabric or devnet.
        runtime: native, or docker where the programs run in containers.
    """

    name: str
    runtime: str

    def check(self, plan: NetworkPlan) -> None:
        """Raise `EngineError` if this ledger engine cannot run the planned network."""

    def programs(self, plan: NetworkPlan, home: Home) -> list[Program]:
        """Write the ledger engine's configuration files into `home`, and return the processes that must run."""

    def bring_up(
        self,
        plan: NetworkPlan,
        home: Home,
        wanted: Sequence[Program],
        supervisor: Runner,
        notify: Callable[[str], None],
        *,
        upgrade: bool | None = None,
    ) -> None:
        """Start the network's processes in the order that this ledger engine needs, reporting progress to `notify`.

        `upgrade` says whether to approve the installed contract on Fabric; None does so only for a later release.
        """


def choose_engine(
    requested: str | None, environ: Mapping[str, str] = os.environ, home: Home | None = None
) -> tuple[Engine, str]:
    """Choose between Hyperledger Fabric and the built-in devnet; return the engine and a sentence for the user.

    Args:
        requested: "fabric" or "devnet". If None, the environment variable ENGINE decides. Without that variable,
            Fabric is chosen if it is installed or FABRIC_BIN is set.
        environ: The environment, from which ENGINE, FABRIC_RUNTIME, PATH and FABRIC_BIN are read.
        home: The network's directory, which may record where Fabric's programs are.

    Raises:
        EngineError: The requested engine or runtime (native or Docker) is unknown or not installed, or the operating
            system is neither Linux nor macOS.
    """
    if not portability.is_posix():
        raise EngineError(
            "the processes of a network need Linux or macOS",
            remedy="Run it there, or in the Windows Subsystem for Linux; clients connect to it from anywhere.",
        )
    name = requested or environ.get("ENGINE") or "auto"
    if name not in ("auto", "devnet", "fabric"):
        raise EngineError(f"there is no engine {name!r}", remedy="ENGINE is fabric or devnet.")
    runtime = environ.get("FABRIC_RUNTIME") or "native"
    if runtime not in ("docker", "native"):
        raise EngineError(f"there is no runtime {runtime!r}", remedy="FABRIC_RUNTIME is native or docker.")
    if name == "devnet":
        notice = "devnet: the embedded ledger, one process without fault tolerance or decentralisation."
        if runtime == "docker":
            notice += " You have asked for devnet, which has no containers, so FABRIC_RUNTIME=docker has no effect."
        return DevnetEngine(), notice
    advice = ""
    if runtime == "docker":
        docker = Docker.find(environ)
        docker.require_supported()
        advice = f" {DESKTOP_REMEDY}" if docker.is_desktop else ""
    if not (missing := missing_programs(environ, home)):
        from fabric_fl.network.fabric.engine import FabricEngine

        binaries = {
            each: path for each in _required_fabric_programs(environ) if (path := find_program(each, environ, home))
        }
        where = f"its programs from {binaries['peer'].parent}"
        if runtime == "docker":
            return FabricEngine(binaries, runtime), f"Hyperledger Fabric in Docker containers, with {where}.{advice}"
        return FabricEngine(binaries), f"Hyperledger Fabric, {where}."
    not_found = f"{', '.join(missing)} not found on PATH or in FABRIC_BIN"
    if name == "fabric" or runtime == "docker" or environ.get("FABRIC_BIN"):
        raise EngineError(
            not_found + ("; there are no images of these" if runtime == "docker" else ""),
            remedy=f"{GET_FABRIC}; ENGINE=devnet starts the embedded ledger, which needs nothing.",
        )
    if len(missing) == len(FABRIC_PROGRAMS):
        not_found = "No Hyperledger Fabric was found on PATH or in FABRIC_BIN"
    return DevnetEngine(), (
        f"{not_found}, so this is devnet: the same protocols from one process, without fault tolerance or "
        "decentralisation."
    )


def missing_programs(environ: Mapping[str, str], home: Home | None = None) -> list[str]:
    """Return the names of the programs that a Fabric network needs and that `find_program` does not find."""
    return [name for name in _required_fabric_programs(environ) if find_program(name, environ, home) is None]


def _required_fabric_programs(environ: Mapping[str, str]) -> Sequence[str]:
    return CLIENT_PROGRAMS if environ.get("FABRIC_RUNTIME") == "docker" else FABRIC_PROGRAMS


def find_program(name: str, environ: Mapping[str, str], home: Home | None = None) -> Path | None:
    """Return the absolute path of one of Fabric's programs, or None.

    The order is: each folder of FABRIC_BIN or its `bin`, PATH, the folders that `home` remembers, and the last
    `network install`.
    """
    from fabric_fl.network.fabric.install import installed

    named = _split_search_path(environ.get("FABRIC_BIN", ""))
    folders = [
        *(each for folder in named for each in (folder, folder / "bin")),
        *_split_search_path(environ.get("PATH", "")),
        *(home.program_folders() if home is not None else ()),
        *filter(None, [installed(environ)]),
    ]
    path = shutil.which(name, path=os.pathsep.join(map(str, folders)))
    return Path(path).absolute() if path else None


def _split_search_path(listed: str) -> list[Path]:
    return [Path(folder) for folder in listed.split(os.pathsep) if folder]


def remember_programs(home: Home, environ: Mapping[str, str] = os.environ) -> None:
    """Record the folders of Fabric's programs in `home`, for later commands in a shell without FABRIC_BIN."""
    paths = (find_program(name, environ, home) for name in FABRIC_PROGRAMS)
    directories = dict.fromkeys(str(path.parent) for path in paths if path is not None)
    write_atomically(home.programs, os.pathsep.join(directories))
