"""Stream the tables that people add to the workspace to disk, and keep each until a caller deletes it.

A table is stored unchanged, under a random ID. The name that its owner gave it is only text, never a path.
"""

from __future__ import annotations

import datetime
import hashlib
import logging
import re
import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import IO

from fabric_fl._util.text import format_bytes
from fabric_fl.data.clarifications import without_options
from fabric_fl.data.errors import TableError
from fabric_fl.errors import FabricFLError
from fabric_fl.notices import warn
from fabric_fl.workspace.folder import DELETED_TABLES_FOLDER, Workspace
from fabric_fl.workspace.users import Actor
from hlf.osutil import portability
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.json_files import read_json, write_json

logger = logging.getLogger(__name__)

MAX_BYTES = 2 * 10**9
"""The size limit of one table, in bytes."""
QUOTA = 10 * 10**9
"""The size limit of all tables in a workspace, in bytes."""
_RECHECK_BYTES = 32 << 20  # Free space is measured again after this many bytes, because other tables may be arriving.
_TABLE, _ABOUT, _INCOMPLETE = "table", "about.json", ".coming-"
_MAX_NAME_LENGTH = 200


class FileRefused(FabricFLError):  # noqa: N818 -- what it is
    """A table cannot be stored, or is no longer stored."""

    code = "FL-FILE"
    remedy = "Add the table again."


@dataclass(frozen=True)
class StoredTable:
    """A table that is stored in the workspace.

    Attributes:
        id: The ID by which pages and commands refer to the table.
        path: The path of its file.
        name: The name that its owner gave it.
        size: Its size in bytes.
        person: The name of the person who added it.
        since: The time at which it was added, in UTC.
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
        """The person who added the table."""
        return Actor(self.person, self.person_id)

    def page_error(self, error: TableError) -> TableError:
        """Reword a `TableError` for a web page: use the table's display name, and drop command-line options."""
        message = re.sub(rf"^\S*{_TABLE}(?= (?:is|has|cannot)\b)", lambda _: self.name, error.message)
        remedy = (error.remedy or "").replace(repr(_TABLE), repr(self.name))
        remedy = f"{without_options(remedy).rstrip('.') or 'Correct the table, and add it again'}."
        return TableError(without_options(message), code=error.code, remedy=remedy)


class TableWriter:
    """Writes an incoming table to the workspace chunk by chunk, within the size limit and the quota.

    Attributes:
        size: Bytes that were written.
        file: The stored table, once it has arrived completely.
    """

    def __init__(self, files: TableStore, out: IO[bytes]) -> None:
        self.size = 0
        self.file: StoredTable | None = None
        self._files = files
        self._out = out
        self._free = files.free_bytes()
        self._measured_at = 0

    def write(self, piece: bytes) -> None:
        """Append the next chunk of an incoming table to its file, after checking the size limit and the quota.

        Raises:
            FileRefused: The table is too large, or the workspace or the disk is full.
        """
        self.size += len(piece)
        if self.size - self._measured_at > _RECHECK_BYTES:
            self._measured_at = self.size
            self._free = self._files.free_bytes() + self.size  # what has come so far counts as used
        self._files.require_room(self.size, self._free)
        try:
            self._out.write(piece)
        except OSError as error:
            raise FileRefused(
                f"the table cannot be written: {error.strerror}",
                code="FL-FILE-FULL",
                remedy="Free some space on this computer's disk, and add the table again.",
            ) from error


class TableStore:
    """The stored tables of one organisation's workspace.

    Args:
        workspace: The organisation's workspace.
        max_bytes: The size limit of one table, in bytes.
        quota: The size limit of all tables, in bytes.
    """

    def __init__(self, workspace: Workspace, max_bytes: int = MAX_BYTES, quota: int = QUOTA) -> None:
        self._workspace = workspace
        self.max_bytes = max_bytes
        self._quota = quota

    @contextmanager
    def receive(self, name: str, person: Actor | str) -> Iterator[TableWriter]:
        """Yield a writer that receives a table piece by piece. An incomplete table is deleted.

        Args:
            name: The name that the owner gives the table.
            person: The person who adds the table.

        Raises:
            FileRefused: This person is already adding another table.
        """
        owner = Actor.of(person)
        with self._lock_transfers_of(owner.id or owner.name):
            table_id = secrets.token_hex(8)
            folder = self._workspace.tables / f"{_INCOMPLETE}{table_id}"
            folder.mkdir(mode=0o700)
            try:
                with (folder / _TABLE).open("xb") as out:
                    portability.set_mode(out.fileno(), PRIVATE)
                    portability.lock_if_possible(out, wait=False)  # This keeps `delete_broken` from deleting the file.
                    writer = TableWriter(self, out)
                    yield writer
                if not writer.size:
                    raise FileRefused("the file is empty", remedy="Save the table again, and then add it.")
                now = datetime.datetime.now(datetime.UTC)
                about = {"name": display_name(name), "size": writer.size, "since": f"{now:%Y-%m-%d %H:%M}"}
                about |= {"person": owner.name, "person_id": owner.id}
                write_json(folder / _ABOUT, about, ensure_ascii=False)
                folder.rename(self._workspace.tables / table_id)
                writer.file = self.find(table_id)
            finally:
                shutil.rmtree(folder, ignore_errors=True)

    def find(self, table_id: str) -> StoredTable:
        """Return the table with this ID; raise `FileRefused` if there is none."""
        folder = self._workspace.tables / table_id
        if not self._has(table_id):
            raise FileRefused("this table is no longer stored", code="FL-FILE-UNKNOWN")
        return read_json(
            folder / _ABOUT,
            lambda about: StoredTable(table_id, folder / _TABLE, **about),
            error=partial(FileRefused, code="FL-FILE-UNKNOWN"),
            remedy="Restore it from a backup. Or delete its folder, which holds a table, and add that table again.",
        )

    def of(self, person: Actor, table_id: str) -> StoredTable:
        """Return the stored table with this ID, only if `person` added it. Use this for IDs from HTTP requests.

        Raises:
            FileRefused: There is no table with this ID, or another person added it.
        """
        file = self.find(table_id)
        if not file.owner.is_same(person):
            raise FileRefused("another person added this table", code="FL-PAGE-ROLE", remedy="Add your own table.")
        return file

    def all(self) -> list[StoredTable]:
        """Return all tables that are stored in the workspace, the newest first."""
        files = []
        for folder in self._workspace.tables.iterdir():
            try:
                files.append(self.find(folder.name))
            except FileRefused as error:
                if self._has(folder.name):
                    warn(logger, "FL-WARN-PRIVATE-FOLDER", "%s. %s", error.message, error.remedy)
        return sorted(files, key=lambda file: (file.since, file.id), reverse=True)

    def delete(self, table_id: str) -> None:
        """Delete a stored table, if it exists, and leave a mark that keeps a restore from bringing it back."""
        if self._has(table_id):
            shutil.rmtree(self._workspace.tables / table_id, ignore_errors=True)  # first, in case the disk is full
            marks = self._workspace.profile / DELETED_TABLES_FOLDER
            marks.mkdir(mode=0o700, exist_ok=True)
            write_atomically(marks / table_id, "", mode=PRIVATE, durable=True)

    def delete_broken(self) -> None:
        """Delete incomplete tables that a killed process has left."""
        for folder in self._workspace.tables.glob(f"{_INCOMPLETE}*"):
            with suppress(OSError):
                with (folder / _TABLE).open("r+b") as file:
                    portability.lock(file, wait=False)  # This fails while the table is still arriving.
                shutil.rmtree(folder, ignore_errors=True)

    def free_bytes(self) -> int:
        """Return how many bytes of the workspace's quota are free."""
        used = 0
        for file in self._workspace.tables.rglob(_TABLE):
            with suppress(OSError):  # deleted meanwhile
                used += file.stat().st_size
        return self._quota - used

    def require_room(self, size: int, free: int | None = None) -> None:
        """Refuse a table of this size if there is no room for it.

        Args:
            size: The table's size in bytes.
            free: The free bytes of the quota; measured if not given.

        Raises:
            FileRefused: The table is too large, or the workspace is full.
        """
        if size > self.max_bytes:
            raise FileRefused(
                f"the table has more than {format_bytes(self.max_bytes)}",
                code="FL-FILE-SIZE",
                remedy="Remove the columns that are not needed, or use `fabric-fl data pack FILE --task TASK --out "
                "FOLDER`, which has no limit.",
            )
        if size > (self.free_bytes() if free is None else free):
            raise FileRefused(
                f"the stored tables have reached their limit of {format_bytes(self._quota)}",
                code="FL-FILE-FULL",
                remedy="Delete one that you no longer need, and add this table again.",
            )

    def _has(self, table_id: str) -> bool:
        is_id = len(table_id) == 16 and table_id.isalnum() and table_id.isascii()  # never a path
        return is_id and (self._workspace.tables / table_id).is_dir()

    @contextmanager
    def _lock_transfers_of(self, person: str) -> Iterator[None]:
        """Hold a file lock while a person adds a table, and refuse a second table from them during that time.

        The lock also works across two web servers of one organisation.
        """
        lock = self._workspace.tables / f".person-{hashlib.sha256(person.encode()).hexdigest()[:16]}"
        with lock.open("w") as file:
            try:
                portability.lock_if_possible(file, wait=False)
            except OSError as error:
                raise FileRefused(
                    "another of your tables is still being transferred",
                    code="FL-FILE-BUSY",
                    remedy="Wait until it has arrived, then add the next one.",
                ) from error
            yield


def display_name(name: str) -> str:
    """Return a file's display name: the last part of its path, without unprintable characters."""
    last = name.replace("\\", "/").rpartition("/")[2]
    return "".join(letter for letter in last if letter.isprintable())[:_MAX_NAME_LENGTH].strip() or "table"
