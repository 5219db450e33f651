"""Paths in a network's directory, which is .network by default."""

from __future__ import annotations

import hashlib
import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from hlf.osutil import portability
from hlf.osutil.ports import private_directory

# A Unix socket's path has room for 107 bytes, of which supervisord takes some for a temporary name.
_LONGEST_SOCKET_PATH = 90


@dataclass(frozen=True)
class Home:
    """A local network's directory, with the paths of its settings, logs and organisations' folders."""

    root: Path

    @classmethod
    def at(cls, path: str | Path) -> Home:
        """Return the network directory at a path, which is made absolute."""
        return cls(Path(path).resolve())

    @classmethod
    def containing(cls, profile: Path) -> Home | None:
        """Return the network that contains an organisation's folder; None if `up` did not create one there."""
        home = cls(profile.resolve().parent)
        return home if home.record.exists() else None

    @property
    def record(self) -> Path:
        """Path of network.json, in which the first `up` records the requested and the chosen settings."""
        return self.root / "network.json"

    @property
    def consortium_file(self) -> Path:
        """The usual path of consortium.yaml: in the folder `network` beside the network's directory."""
        return self.root.parent / "network" / "consortium.yaml"

    @property
    def programs(self) -> Path:
        """Path of the file that lists the folders of Fabric's programs at the last `up`, in FABRIC_BIN's format."""
        return self.root / "programs.txt"

    def program_folders(self) -> list[str]:
        """Return the folders in which Fabric's programs were found at the last `network up`; empty if unrecorded."""
        listed = self.programs.read_text(encoding="utf-8") if self.programs.exists() else ""
        return [folder for folder in listed.split(os.pathsep) if folder]

    @property
    def logs(self) -> Path:
        """Path of the folder with the log files of the network's processes."""
        return self.root / "logs"

    @property
    def compose_file(self) -> Path:
        """Docker Compose's file, which exists only if the network runs in Docker."""
        return self.root / "compose.yaml"

    @property
    def supervisor_config(self) -> Path:
        """Path of the network's supervisord.conf."""
        return self.root / "supervisord.conf"

    @property
    def supervisor_socket(self) -> Path:
        """Path of supervisord's Unix socket: in the network's directory, or elsewhere if that path is too long."""
        in_home = self.root / "supervisor.sock"
        if len(os.fsencode(in_home)) <= _LONGEST_SOCKET_PATH:
            return in_home
        name = hashlib.sha256(os.fsencode(self.root)).hexdigest()[:16]
        temporary = private_directory() / f"{name}.sock"
        if len(os.fsencode(temporary)) <= _LONGEST_SOCKET_PATH:
            return temporary
        return private_directory("/tmp") / temporary.name  # noqa: S108 - A batch job's TMPDIR can be long.

    def organisation(self, name: str) -> Path:
        """Return the path of an organisation's profile folder in the network's directory."""
        return self.root / name

    def command(self, *words: str) -> str:
        """Return a `fabric-fl` command in backticks, with `--home` added unless this network is the default."""
        elsewhere = () if self.root == Path(".network").resolve() else ("--home", shown(self.root))
        return f"`{shlex.join(('fabric-fl', *words, *elsewhere))}`"

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Hold a file lock, so that only one `up`, `down` or `restart` at a time changes this network."""
        self.root.mkdir(parents=True, exist_ok=True, mode=0o700)
        with (self.root / ".lock").open("w") as lock:
            portability.lock(lock, wait=True)
            yield


def shown(path: Path) -> str:
    """Return a path for display: relative to the working directory if it is inside it."""
    here = Path.cwd()
    return str(path.relative_to(here)) if path.is_relative_to(here) else str(path)
