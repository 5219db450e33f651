"""The SQLite register of an organisation's devices: hashed secrets, last contact, and weights in the last round."""

from __future__ import annotations

import hashlib
import hmac
import re
import secrets
import sqlite3
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from fabric_fl.devices.errors import DeviceError

FILE = "register.sqlite"
DAY_S = 86_400
"""A round waits for devices that called within this time. The others count as silent."""

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_CODE = re.compile(r"FL-[A-Z-]{1,40}")
_TABLES = """
create table if not exists devices (
    name text primary key, secret blob not null, seen real, examples integer not null default 0, problem text
);
create table if not exists rounds (
    id text primary key, task text not null, ended real not null, waited_for integer not null, examples integer not null
);
create table if not exists shares (round text not null, device text not null, examples integer not null);
"""


@dataclass(frozen=True)
class Device:
    """One of the organisation's machines.

    Attributes:
        seen: Time of its last call, in seconds since 1970; None if it has never called.
        examples: The number of examples that it last reported; 0 until it knows a task's columns.
        problem: The code of the error that keeps it from training, such as FL-DATA-LABELS.
        share: Its fraction of the last round's examples, 0 to 1; 0 if it did not take part.
    """

    name: str
    seen: float | None
    examples: int
    problem: str | None
    share: float = 0.0

    def silent(self, now: float) -> bool:
        """Return whether the device has not contacted the service for more than a day, or ever."""
        return self.seen is None or now - self.seen > DAY_S


def ago(moment: float | None, now: float) -> str:
    """Return in words how long ago something was."""
    if moment is None:
        return "never"
    seconds = now - moment
    for length, unit in ((DAY_S, "days"), (3600, "hours"), (60, "minutes")):
        if seconds >= 2 * length:
            return f"{seconds // length:.0f} {unit} ago"
    return "just now"


@dataclass(frozen=True)
class LastRound:
    """A summary of the devices' most recent round.

    Attributes:
        task: ID of the task.
        ended: The time at which the round ended, in seconds since 1970.
        devices: Number of devices that took part.
        waited_for: Number of devices that were expected to.
        examples: Total number of examples of the devices that took part.
    """

    task: str
    ended: float
    devices: int
    waited_for: int
    examples: int


@dataclass
class _CachedDevice:
    """A device's row of the register, with changes that may not be written yet."""

    secret: bytes
    seen: float | None
    examples: int
    problem: str | None


class Register:
    """The database of an organisation's devices, shared by the commands, the service and the web interface.

    Args:
        folder: The organisation's folder for devices. It is created if necessary.

    Raises:
        DeviceError: The database cannot be read or written.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lock = threading.RLock()
        self._known: dict[str, _CachedDevice] = {}
        self._unsaved_calls: set[str] = set()  # devices whose last call is not in the file yet
        self._version = -1
        with _database_errors(folder):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            (folder / FILE).touch(mode=0o600)
            self._database = sqlite3.connect(folder / FILE, timeout=30, check_same_thread=False)
            try:
                self._database.executescript(_TABLES)
            except sqlite3.Error:
                self._database.close()
                raise

    def add(self, name: str) -> str:
        """Register a device and return its secret. The register stores only the secret's SHA-256."""
        if not _NAME.fullmatch(name):
            raise DeviceError(f"{name!r} is not a device's name", code="FL-DEVICE-NAME")
        secret = secrets.token_hex(32)
        with self._write_transaction() as base:
            try:
                base.execute("insert into devices (name, secret) values (?, ?)", (name, _sha256_of_secret(secret)))
            except sqlite3.IntegrityError:
                raise DeviceError(f"there is a device {name} already", code="FL-DEVICE-EXISTS") from None
        return secret

    def remove(self, name: str) -> None:
        """Remove a device. The service rejects it from its next request on."""
        with self._write_transaction() as base:
            if not base.execute("delete from devices where name = ?", (name,)).rowcount:
                raise DeviceError(f"there is no device {name}", code="FL-DEVICE-UNKNOWN")

    def recognises(self, name: str, secret: str) -> bool:
        """Return whether `secret` is the device's secret, in constant time even for an unknown device."""
        known = self._devices().get(name)
        return hmac.compare_digest(bytes(32) if known is None else known.secret, _sha256_of_secret(secret))

    @property
    def number(self) -> int:
        """The number of registered devices."""
        return len(self._devices())

    def hear(self, name: str, examples: int, problem: str | None = None) -> None:
        """Record that a device has just contacted the service, with its number of examples and any error code.

        The change is kept in memory until the method `write` saves it to the database.
        """
        with self._lock:
            if known := self._devices().get(name):
                known.seen, known.examples = time.time(), examples
                known.problem = problem if problem and _CODE.fullmatch(problem) else None
                self._unsaved_calls.add(name)

    def ready(self) -> dict[str, int]:
        """Return each usable device's number of examples, by its name.

        A device is usable if it has examples, has reported no error, and has contacted the service within a day.
        """
        now = time.time()
        with self._lock:
            return {
                name: known.examples
                for name, known in self._devices().items()
                if known.examples and known.problem is None and known.seen is not None and now - known.seen <= DAY_S
            }

    def write(self) -> None:
        """Save to the database the devices' contact times, example counts and errors that have changed in memory."""
        with self._lock:
            if self._unsaved_calls:
                rows = [
                    (known.seen, known.examples, known.problem, name)
                    for name, known in self._devices().items()
                    if name in self._unsaved_calls
                ]
                with self._write_transaction() as base:
                    base.executemany("update devices set seen = ?, examples = ?, problem = ? where name = ?", rows)
                self._unsaved_calls.clear()

    def record(self, round_id: str, task: str, waited_for: int, shares: Mapping[str, int]) -> None:
        """Store a summary of the training round that the devices have just ended, replacing the previous summary.

        `waited_for` is the number of devices that were expected. `shares` maps the name of each device that took part
        to its weight, which is its number of examples up to a limit.
        """
        with self._write_transaction() as base:
            base.execute("delete from rounds")
            base.execute("delete from shares")
            row = (round_id, task, time.time(), waited_for, sum(shares.values()))
            base.execute("insert into rounds values (?, ?, ?, ?, ?)", row)
            base.executemany("insert into shares values (?, ?, ?)", [(round_id, *share) for share in shares.items()])

    def devices(self) -> list[Device]:
        """Return all registered devices, sorted by name, with their last contact and their share of the last round."""
        self.write()
        with self._lock, _database_errors(self._folder):
            rows = self._database.execute(
                "select name, seen, devices.examples, problem, 1.0 * coalesce(shares.examples, 0) / "
                "max(1, coalesce((select examples from rounds), 1)) from devices "
                "left join shares on shares.device = name"
            ).fetchall()
        return sorted((Device(*row) for row in rows), key=lambda device: _natural_sort_key(device.name))

    def last_round(self) -> LastRound | None:
        """Return a summary of the devices' most recently finished round; None if no round has finished yet."""
        with self._lock, _database_errors(self._folder):
            row = self._database.execute(
                "select task, ended, (select count(*) from shares), waited_for, examples from rounds"
            ).fetchone()
        return None if row is None else LastRound(*row)

    def close(self) -> None:
        """Save pending changes, and close the database."""
        self.write()
        self._database.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _devices(self) -> dict[str, _CachedDevice]:
        """Return the cached devices by name, and reload them if the database has changed."""
        with self._lock, _database_errors(self._folder):
            (version,) = self._database.execute("pragma data_version").fetchone()
            if version != self._version:
                rows = self._database.execute("select name, secret, seen, examples, problem from devices")
                before, self._known = self._known, {name: _CachedDevice(*facts) for name, *facts in rows}
                for name in self._unsaved_calls & self._known.keys():
                    known = before[name]
                    self._known[name] = _CachedDevice(
                        self._known[name].secret, known.seen, known.examples, known.problem
                    )
                self._version = version
            return self._known

    @contextmanager
    def _write_transaction(self) -> Iterator[sqlite3.Connection]:
        """Context manager for a locked database transaction, after which the cached devices are reloaded."""
        with self._lock, _database_errors(self._folder), self._database:
            yield self._database
            self._version = -1  # data_version changes only when another connection writes.


def _natural_sort_key(name: str) -> list[tuple[int, str]]:
    """Return a sort key by which press-10 follows press-9."""
    return [(int(part), "") if part.isdecimal() else (-1, part) for part in re.split("([0-9]+)", name)]


def _sha256_of_secret(secret: str) -> bytes:
    return hashlib.sha256(secret.encode()).digest()


@contextmanager
def _database_errors(folder: Path) -> Iterator[None]:
    try:
        yield
    except (sqlite3.Error, OSError) as error:
        raise DeviceError(
            f"the register of devices in {folder} cannot be used: {error}", code="FL-DEVICE-REGISTER"
        ) from error
