"""Tables that people bring to their desk: written to disk as they come, and deleted when they have served.

A table is kept as it came, under a name that the desk chooses. What its owner calls it is text, never a path.
"""

from __future__ import annotations

import datetime
import hashlib
import json
import re
import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from fabric_fl.data.clarifications import without_options
from fabric_fl.data.errors import TableError
from fabric_fl.errors import FabricFLError
from fabric_fl.workspace.folder import Desk
from fabric_fl.workspace.users import Actor
from hlf.osutil import portability
from hlf.osutil.atomic_write import PRIVATE, write_whole

MOST_BYTES = 2 << 30
"""Of one table."""
QUOTA = 10 << 30
"""Bytes of all tables at a desk."""
_LOOK = 32 << 20  # bytes after which the others' tables are measured again
_TABLE, _ABOUT, _COMING = "table", "about.json", ".coming-"
_LONGEST_NAME = 200


class FileRefused(FabricFLError):  # noqa: N818 -- what it is
    """A table is not taken, or is not there (any more)."""

    code = "FL-FILE"
    remedy = "Add the table again."


@dataclass(frozen=True)
class BroughtFile:
    """A table at the desk.

    Attributes:
        id: By which pages and commands name it.
        path: Where it lies.
        name: What its owner calls it.
        size: Bytes.
        person: Who has brought it.
        since: When, in UTC.
        person_id: That person's ID; empty for a table that an earlier version stored.
    """

    id: str
    path: Path
    name: str
    size: int
    person: str
    since: str
    person_id: str = ""

    @property
    def owner(self) -> Actor:
        """Who has added it."""
        return Actor(self.person, self.person_id)

    def named(self, error: TableError) -> TableError:
        """Return an error about this table for a page: with the name that its owner gave it, and without options."""
        message = re.sub(rf"^\S*{_TABLE}(?= (?:is|has|cannot)\b)", lambda _: self.name, error.message)
        remedy = (error.remedy or "").replace(repr(_TABLE), repr(self.name))
        remedy = f"{without_options(remedy).rstrip('.') or 'Correct the table, and add it again'}."
        return TableError(without_options(message), code=error.code, remedy=remedy)


class Arriving:
    """A table that is being written.

    Attributes:
        size: Bytes that were written.
        file: The table, once it was taken whole.
    """

    def __init__(self, files: Files, out: IO[bytes]) -> None:
        self.size = 0
        self.file: BroughtFile | None = None
        self._files = files
        self._out = out
        self._free = files.free()
        self._looked = 0

    def write(self, piece: bytes) -> None:
        """Write the next bytes.

        Raises:
            FileRefused: The table is too large, or the desk or the disk is full.
        """
        self.size += len(piece)
        if self.size - self._looked > _LOOK:
            self._looked = self.size
            self._free = self._files.free() + self.size  # what has come so far counts as used
        self._files.require(self.size, self._free)
        try:
            self._out.write(piece)
        except OSError as error:
            raise FileRefused(
                f"the table cannot be written: {error.strerror}",
                code="FL-FILE-FULL",
                remedy="Free some space on this computer's disk, and add the table again.",
            ) from error


class Files:
    """The tables of one desk.

    Args:
        desk: Where they lie.
        most: Bytes of one table.
        quota: Bytes of all.
    """

    def __init__(self, desk: Desk, most: int = MOST_BYTES, quota: int = QUOTA) -> None:
        self._desk = desk
        self.most = most
        self._quota = quota

    @contextmanager
    def arriving(self, name: str, person: Actor | str) -> Iterator[Arriving]:
        """Take a table piece by piece. One that does not come whole is deleted.

        Args:
            name: What its owner calls it.
            person: Who brings it.

        Raises:
            FileRefused: This person is bringing another one.
        """
        owner = Actor.of(person)
        with self._only_one(owner.id or owner.name):
            number = secrets.token_hex(8)
            folder = self._desk.files / f"{_COMING}{number}"
            folder.mkdir(mode=0o700)
            try:
                with (folder / _TABLE).open("xb") as out:
                    portability.set_mode(out.fileno(), PRIVATE)
                    portability.lock(out, wait=False)  # so that nobody takes it for what a killed process has left
                    coming = Arriving(self, out)
                    yield coming
                if not coming.size:
                    raise FileRefused("the file is empty", remedy="Save the table again, and then add it.")
                now = datetime.datetime.now(datetime.UTC)
                about = {"name": label(name), "size": coming.size, "since": f"{now:%Y-%m-%d %H:%M}"}
                about |= {"person": owner.name, "person_id": owner.id}
                write_whole(folder / _ABOUT, json.dumps(about, ensure_ascii=False), mode=PRIVATE)
                folder.rename(self._desk.files / number)
                coming.file = self.find(number)
            finally:
                shutil.rmtree(folder, ignore_errors=True)

    def find(self, number: str) -> BroughtFile:
        """Return a table.

        Raises:
            FileRefused: There is none of this id.
        """
        folder = self._desk.files / number
        if len(number) == 16 and number.isalnum() and number.isascii():  # an id, never a path
            with suppress(OSError, ValueError, TypeError):
                return BroughtFile(number, folder / _TABLE, **json.loads((folder / _ABOUT).read_text(encoding="utf-8")))
        raise FileRefused("this table is no longer stored", code="FL-FILE-UNKNOWN")

    def of(self, person: Actor, number: str) -> BroughtFile:
        """Return a person's own table. Use this for every ID that comes from a request.

        Raises:
            FileRefused: There is none with this ID, or another person added it.
        """
        file = self.find(number)
        if not file.owner.is_same(person):
            raise FileRefused("another person added this table", code="FL-PAGE-ROLE", remedy="Add your own table.")
        return file

    def all(self) -> list[BroughtFile]:
        """Return the tables, the newest first."""
        files = []
        for folder in self._desk.files.iterdir():
            with suppress(FileRefused):
                files.append(self.find(folder.name))
        return sorted(files, key=lambda file: (file.since, file.id), reverse=True)

    def delete(self, number: str) -> None:
        """Delete a table; one that is not there (any more) is no error."""
        with suppress(FileRefused):
            shutil.rmtree(self.find(number).path.parent, ignore_errors=True)

    def delete_broken(self) -> None:
        """Delete what came in part before its process was killed."""
        for folder in self._desk.files.glob(f"{_COMING}*"):
            with suppress(OSError):
                with (folder / _TABLE).open("r+b") as file:
                    portability.lock(file, wait=False)  # an error while it is still coming
                shutil.rmtree(folder, ignore_errors=True)

    def free(self) -> int:
        """Return how many bytes the desk still takes."""
        used = 0
        for file in self._desk.files.rglob(_TABLE):
            with suppress(OSError):  # deleted meanwhile
                used += file.stat().st_size
        return self._quota - used

    def require(self, size: int, free: int | None = None) -> None:
        """Refuse a table of this size if there is no room for it.

        Args:
            size: Bytes.
            free: What the desk still takes; measured if it is not given.

        Raises:
            FileRefused: It is too large, or the desk is full.
        """
        if size > self.most:
            raise FileRefused(
                f"the table has more than {spoken(self.most)}",
                code="FL-FILE-SIZE",
                remedy="Remove the columns that are not needed, or use `fabric-fl data pack FILE --task TASK --out "
                "FOLDER`, which has no limit.",
            )
        if size > (self.free() if free is None else free):
            raise FileRefused(
                f"the stored tables have reached their limit of {spoken(self._quota)}",
                code="FL-FILE-FULL",
                remedy="Delete one that you no longer need, and add this table again.",
            )

    @contextmanager
    def _only_one(self, person: str) -> Iterator[None]:
        """Keep one person from bringing two tables at once, also through two pages of one organisation."""
        lock = self._desk.files / f".person-{hashlib.sha256(person.encode()).hexdigest()[:16]}"
        with lock.open("w") as file:
            try:
                portability.lock(file, wait=False)
            except OSError as error:
                raise FileRefused(
                    "another of your tables is still being transferred",
                    code="FL-FILE-BUSY",
                    remedy="Wait until it has arrived, then add the next one.",
                ) from error
            yield


def label(name: str) -> str:
    """Return what people call a file: its last part, without what is no letter, sign or blank."""
    last = name.replace("\\", "/").rpartition("/")[2]
    return "".join(letter for letter in last if letter.isprintable())[:_LONGEST_NAME].strip() or "table"


def spoken(size: int) -> str:
    """Return a number of bytes as people say it."""
    for unit, bytes_ in (("GB", 1 << 30), ("MB", 1 << 20), ("kB", 1 << 10)):
        if size >= bytes_:
            return f"{size / bytes_:.3g} {unit}"
    return f"{size} bytes"
