"""Copy what a site cannot replace into a folder, while the other members continue.

A backup folder holds `current`, with backup.json, files.json, consortium.yaml and the network's directory as `network`.
A new backup is written beside it as `partial`, shares unchanged files with it through hard links, and replaces it only
when it is complete.
"""

from __future__ import annotations

import dataclasses
import datetime
import hashlib
import os
import shutil
import sqlite3
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from fabric_fl.network.devnet import DEVNET
from fabric_fl.network.directory import Home, shown
from fabric_fl.network.doctor.ledger import heights
from fabric_fl.network.errors import BackupError, NotReadyError
from fabric_fl.network.fabric.engine import local_topology
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.topology import Topology, load_topology
from fabric_fl.network.plan import NetworkPlan, load
from fabric_fl.network.readiness import wait_for_own_peers
from fabric_fl.network.runner import runner_of
from hlf.mspdir import make_private
from hlf.osutil.atomic_write import READABLE
from hlf.osutil.json_files import json_object, read_cache, read_json, write_json
from hlf.osutil.portability import is_readable_by_all, set_mode
from hlf.profile import ParticipantFile, ProfileError

TABLE_COPIES = "studies/*/*.table"
"""A private folder's copies of tables. No backup has them, because a patient could not be erased there."""
ACCEPT_DAMAGE = "To restore the rest, add --accept-damage to `network restore`."
_SCHEMA = 1
_RECORD, _LIST = "backup.json", "files.json"
_FIELDS = {"made": str, "network": str, "height": int, "has_orderers": bool}
_CURRENT, _PARTIAL, _PREVIOUS = "current", "partial", "previous"
_DATABASES = (".db", ".sqlite")
_DATABASE_LOGS = tuple(f"{database}-{log}" for database in _DATABASES for log in ("wal", "shm", "journal"))


@dataclass(frozen=True)
class Backup:
    """A complete backup.

    Attributes:
        folder: The folder with its files.
        made: When it was made, in ISO 8601.
        network: A digest that tells this site's network from any other.
        height: The number of blocks that the site's peers had when the backup began; 0 if that is not known.
        has_orderers: Whether it includes the orderers' data, because the other members' orderers could not replace it.
    """

    folder: Path
    made: str
    network: str
    height: int
    has_orderers: bool

    @property
    def has_list(self) -> bool:
        """Whether it lists its files with their digests. A backup of an earlier release does not."""
        return (self.folder / _LIST).exists()

    @property
    def home(self) -> Home:
        """The copy of the network's directory."""
        return Home(self.folder / "network")

    @property
    def consortium(self) -> Path:
        """Path of the copy of consortium.yaml, which exists if the site had that file."""
        return self.folder / "consortium.yaml"

    @classmethod
    def find(cls, folder: Path, *, accept_damage: bool = False) -> Self | None:
        """Return the complete backup in a folder, or None.

        Args:
            folder: The folder that `back_up` was given.
            accept_damage: Whether to work out from the other files what a damaged backup.json said.

        Raises:
            BackupError: Its backup.json cannot be read, is damaged, or is of a later release.
        """
        remedy = f"Name another backup folder. {ACCEPT_DAMAGE}"
        for place in (folder / _CURRENT, folder / _PREVIOUS):
            if not _may_hold_backup(place):
                continue
            if accept_damage:
                return cls(place, **read_cache(place / _RECORD, _checked_fields, None) or _inferred_fields(place))
            return cls(place, **read_json(place / _RECORD, _checked_fields, error=BackupError, remedy=remedy))
        return None

    def save(self) -> None:
        """Write the list of files, and backup.json."""
        paths = sorted(path for path in self.folder.rglob("*") if path.is_symlink() or path.is_file())
        names = (path.relative_to(self.folder).as_posix() for path in paths)
        digests = {name: _digest(self.folder / name) for name in names if name not in (_RECORD, _LIST)}
        write_json(self.folder / _LIST, digests, mode=READABLE, indent=0)
        record = {name: getattr(self, name) for name in _FIELDS}
        write_json(self.folder / _RECORD, {"schema": _SCHEMA, **record}, mode=READABLE, indent=2)

    def is_of(self, home: Home) -> bool:
        """Return whether a folder, which may be damaged, shares a root certificate or a key of this site's own."""
        patterns = ("*/msp/cacerts/*", "*/msp/keystore/*", "*/*/msp/keystore/*")  # also of administrators and nodes
        names = (name for pattern in patterns for name in names_in(pattern, self.home.root))
        return any(is_same_content(home.root / name, self.home.root / name) for name in names)

    def digests(self) -> dict[str, str]:
        """Return each file's digest by its name; nothing if the list is missing or damaged."""
        return read_cache(self.folder / _LIST, json_object, {})

    def damaged_files(self) -> list[str]:
        """Return the names of the listed files that are missing or have changed, or that of an unreadable list."""
        digests = self.digests()
        if self.has_list and not digests:
            return [_LIST]
        return sorted(name for name, digest in digests.items() if file_digest(self.folder / name) != digest)


def back_up(folder: Path, home: str | Path = ".network", notify: Callable[[str], None] = lambda _: None) -> Backup:
    """Copy a site's network into `folder`, replacing an earlier backup there. Its peers stop for a moment.

    Raises:
        NoNetworkError: There is no network in `home`.
        BackupError: The folder holds something else, or a file cannot be copied. An earlier backup is then intact.
        NotReadyError: The backup is complete, but the site's peers do not endorse.
    """
    place, folder = Home.at(home), folder.resolve()
    plan = load(place)
    if plan.memory:
        raise BackupError("this network keeps its ledger in memory", remedy="Start one without --memory.")
    identity, own = network_digest(place, plan), _own_nodes(place, plan)
    has_orderers = _has_most_orderers(own, plan)
    with place.locked():
        earlier = _earlier_backup(folder, place, identity)
        if earlier is not None and earlier.damaged_files():  # A shared file would pass its damage on.
            notify("The earlier backup is damaged, so all files are copied anew. Check its disk.")
            shutil.rmtree(folder / _PARTIAL, ignore_errors=True)
            earlier = None
        now = datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds")
        backup = Backup(folder / _PARTIAL, now, identity, 0, has_orderers)
        try:
            make_private(backup.folder)
            height = _copy_network(place, plan, own, backup, earlier)
            if place.consortium_file.exists():
                shutil.copyfile(place.consortium_file, backup.consortium)
            dataclasses.replace(backup, height=height).save()
            os.sync()
            if (folder / _CURRENT).exists():
                shutil.rmtree(folder / _PREVIOUS, ignore_errors=True)
                (folder / _CURRENT).rename(folder / _PREVIOUS)
            backup.folder.rename(folder / _CURRENT)
        except (OSError, sqlite3.Error) as error:
            raise BackupError(
                f"the backup is incomplete: {error}",
                remedy="An earlier backup in that folder is intact. Correct the cause, and run the command again.",
            ) from error
        shutil.rmtree(folder / _PREVIOUS, ignore_errors=True)
        if (runner := runner_of(place)).is_running() and not plan.guests:
            try:
                wait_for_own_peers(place, plan, runner.startup_error)
            except NotReadyError as error:
                raise NotReadyError(f"the backup is complete, but {error.message}", remedy=error.remedy) from error
    if is_readable_by_all(folder / _CURRENT):
        notify(f"Every user of this machine can read the keys in {shown(folder)}. Mount it for your user only.")
    for path in _kept_elsewhere(place, plan):
        notify(f"{path} is outside {shown(place.root)}, and not in this backup. Back it up separately.")
    return dataclasses.replace(backup, folder=folder / _CURRENT, height=height)


def network_digest(home: Home, plan: NetworkPlan) -> str:
    """Return the SHA-256 of the root certificates of a site's first organisation, or of its orderers."""
    folder = home.organisation(plan.members[0].name) / "msp" if plan.members else FabricLayout.of(home).msp("orderer")
    return hashlib.sha256(b"".join(path.read_bytes() for path in sorted(folder.glob("cacerts/*")))).hexdigest()


def file_digest(path: Path) -> str | None:
    """Return the digest that a backup's list has for a file; None if the file cannot be read."""
    with suppress(OSError):
        return _digest(path)
    return None


def is_same_content(first: Path, second: Path) -> bool:
    """Return whether two files have the same bytes, or neither can be read."""
    return file_digest(first) == file_digest(second)


def names_in(pattern: str, *folders: Path) -> list[Path]:
    """Return the relative paths that match a pattern in any of the folders, sorted."""
    return sorted({file.relative_to(folder) for folder in folders for file in folder.glob(pattern)})


def _digest(path: Path) -> str:
    """Return the SHA-256 of a file's content, or of the path to which a symbolic link points."""
    if path.is_symlink():
        return hashlib.sha256(bytes(path.readlink())).hexdigest()
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _may_hold_backup(folder: Path) -> bool:
    try:
        return any((folder / name).exists() for name in (_RECORD, _LIST))
    except OSError:  # Reading its record then names the cause.
        return True


def _checked_fields(record: dict[str, Any]) -> dict[str, Any]:
    if record.pop("schema") != _SCHEMA:
        raise BackupError("a later release made this backup", remedy="Install that release of fabric-fl.")
    if {name: type(value) for name, value in record.items()} != _FIELDS:
        raise TypeError(record)
    datetime.datetime.fromisoformat(record["made"])
    return record


def _inferred_fields(folder: Path) -> dict[str, Any]:
    home = Home(folder / "network")
    plan = load(home)
    made = datetime.datetime.fromtimestamp(home.root.stat().st_mtime, datetime.UTC)
    return {
        "made": made.isoformat(timespec="seconds"),
        "network": network_digest(home, plan),
        "height": 0,
        "has_orderers": _has_most_orderers(_own_nodes(home, plan), plan),
    }


def _earlier_backup(folder: Path, home: Home, identity: str) -> Backup | None:
    earlier, remedy = Backup.find(folder), "Name a new folder, on another disk."
    if folder.is_relative_to(home.root):
        raise BackupError(f"{shown(folder)} is inside the network's folder", remedy=remedy)
    if earlier is not None and earlier.network != identity:
        raise BackupError(f"{shown(folder)} holds the backup of another network or member", remedy=remedy)
    names = {path.name for path in folder.glob("*")} - {"lost+found"}
    if (folder / _PARTIAL / "network").is_dir() or not any(folder.glob(f"{_PARTIAL}/*")):
        names -= {_PARTIAL}  # A first backup has failed.
    if earlier is None and (folder.is_file() or names):
        raise BackupError(f"{shown(folder)} holds other files than a backup", remedy=remedy)
    return earlier


def _has_most_orderers(own: Topology, plan: NetworkPlan) -> bool:
    return 2 * len(own.orderers) > len(plan.consortium.ordering)


def _own_nodes(home: Home, plan: NetworkPlan) -> Topology:
    if plan.engine == DEVNET or plan.guests:
        return Topology((), (), ())
    return local_topology(plan, load_topology(plan.consortium, FabricLayout.of(home)))


def _copy_network(home: Home, plan: NetworkPlan, own: Topology, backup: Backup, earlier: Backup | None) -> int:
    """Copy the ledgers and then all else, so that no blob is older than the ledger; return the ledger's height.

    The ledgers are copied twice, so that their processes need to stop only for the files that have changed meanwhile.
    """
    layout, runner = FabricLayout.of(home), runner_of(home)
    nodes = (*own.peers, *(own.orderers if backup.has_orderers else ()))
    ledgers = {node.name: layout.node(node.name) / "data" for node in nodes}
    ledgers |= {DEVNET: home.root / DEVNET} if plan.engine == DEVNET else {}

    def copy(source: Path, skipped: Collection[Path] = ()) -> None:
        relative = source.relative_to(home.root)
        _mirror(source, backup.home.root / relative, earlier.home.root / relative if earlier else None, skipped)

    for source in ledgers.values():
        copy(source)
    running = [each.name for each in runner.processes() if each.name in ledgers and each.state != "STOPPED"]
    height = max(heights(home, plan).values(), default=0) if running and backup.has_orderers else 0
    with ExitStack() as stopped:
        for name in running:
            stopped.callback(runner.restart, name)
            runner.stop(name)
        for source in ledgers.values():
            copy(source)
    replaceable = [
        *(home.logs, home.root / "supervisord.pid", home.root / "lost+found"),
        *(layout.node(orderer.name) / "data" for orderer in own.orderers),
        *(home.organisation(member.name) / "coordinator" / "ledger.sqlite" for member in plan.members),
    ]
    copy(home.root, {*ledgers.values(), *replaceable})
    return height


def _mirror(source: Path, target: Path, earlier: Path | None, skipped: Collection[Path]) -> None:
    """Make `target` a copy of the folder `source`, but leave the paths in `skipped` as they are."""
    make_private(target)
    listed = source.iterdir() if source.exists() else ()  # `glob` would take an unreadable folder for an empty one.
    names = {path.name for path in listed if not (path.name.endswith(_DATABASE_LOGS) or path.match(TABLE_COPIES))}
    for path in (path for path in target.iterdir() if path.name not in names):
        shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
    for path in (source / name for name in names if source / name not in skipped):
        with suppress(FileNotFoundError):  # A job has deleted it meanwhile.
            if path.is_dir() and not path.is_symlink():
                _mirror(path, target / path.name, earlier and earlier / path.name, skipped)
            elif path.is_file() or path.is_symlink():
                _copy_file(path, target / path.name, earlier and earlier / path.name)


def _copy_file(source: Path, target: Path, earlier: Path | None) -> None:
    is_database = source.suffix in _DATABASES and not source.is_symlink() and _is_sqlite(source)
    if not is_database and _is_same(source, target):
        return
    target.unlink(missing_ok=True)  # It may be a hard link into the earlier backup.
    if is_database:  # SQLite copies a database consistently while another process writes to it.
        with closing(sqlite3.connect(source, timeout=30)) as live, closing(sqlite3.connect(target)) as copy:
            live.backup(copy)
        set_mode(target, source.stat().st_mode)
        return
    if earlier is not None and _is_same(source, earlier):
        with suppress(OSError):  # Not every file system has hard links.
            os.link(earlier, target, follow_symlinks=False)
            return
    before = source.lstat()
    shutil.copyfile(source, target, follow_symlinks=False)
    if not target.is_symlink():
        set_mode(target, before.st_mode)
    # With its later time, a file that has changed during the copy would pass for unchanged from now on.
    with suppress(PermissionError):  # If a share rejects this, the next backup copies the file again.
        os.utime(target, ns=(before.st_atime_ns, before.st_mtime_ns), follow_symlinks=False)


def _is_sqlite(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(16) == b"SQLite format 3\0"


def _is_same(source: Path, copy: Path) -> bool:
    if not os.path.lexists(copy):
        return False
    original, copied = source.lstat(), copy.lstat()
    return (original.st_size, original.st_mtime_ns) == (copied.st_size, copied.st_mtime_ns)


def _kept_elsewhere(home: Home, plan: NetworkPlan) -> Iterator[Path]:
    """Yield each local member's private folder or blob folder that is outside the network's directory."""
    for member in plan.members:
        with suppress(ProfileError):
            settings = ParticipantFile.load(home.organisation(member.name) / "participant.json")
            folders = [settings.private, *([] if "://" in settings.store else [Path(settings.store)])]
            yield from (path.resolve() for path in folders if not path.resolve().is_relative_to(home.root))
