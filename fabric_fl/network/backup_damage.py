"""Find the damaged files of a backup, and make the most complete copy of it that can be made."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from fabric_fl.network.backup import ACCEPT_DAMAGE, Backup, file_digest
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import BackupError
from fabric_fl.network.later_decisions import is_decision
from fabric_fl.network.later_history import is_history
from hlf.mspdir import make_private
from hlf.osutil.portability import set_mode

_BLOB = "[0-9a-f]" * 64
_LEDGERS = ("network/fabric/*/data", "network/devnet/ledger.*")
"""A ledger's files must all be of one time, so a later version replaces none of them."""
_NAMED = 20


@dataclass
class Damage:
    """The files of a backup that are missing or have changed, by their names in its list.

    Attributes:
        backup: The backup.
        home: The network's present folder, which may be gone.
        repairable: The files of which that folder has an identical copy.
        blobs: Updates and models without such a copy, which other members' stores may have.
        others: All further files.
        is_checked: Whether the backup has a readable list of its files.
    """

    backup: Backup
    home: Home
    repairable: list[str] = field(default_factory=list)
    blobs: list[str] = field(default_factory=list)
    others: list[str] = field(default_factory=list)
    is_checked: bool = True

    @classmethod
    def find(cls, backup: Backup, home: Home, *, is_accepted: bool) -> Self:
        """Check each file, and raise BackupError if one cannot be replaced, unless the user has accepted that."""
        digests = backup.digests()
        damage = cls(backup, home, is_checked=bool(digests))
        for name in backup.damaged_files():
            if name in digests and file_digest(damage._present(name)) == digests[name]:
                damage.repairable.append(name)
            elif Path(name).match(_BLOB) and "blobs" in Path(name).parts:
                damage.blobs.append(name)
            else:
                damage.others.append(name)
        if damage.others and not is_accepted:
            verb = "is" if len(damage.others) == 1 else "are"
            raise BackupError(
                f"the backup is damaged: {some_names(damage.others)} {verb} missing, unreadable or changed",
                remedy=f"Nothing was stopped or replaced. Name another backup, if you have one. {ACCEPT_DAMAGE}",
            )
        return damage

    def copy_to(self, folder: Path) -> Iterator[str]:
        """Copy the backup into a new folder, and yield what has become of each damaged file."""
        source = self.backup.folder
        damaged = {source / name for name in (*self.repairable, *self.blobs, *self.others)}

        def damaged_among(parent: str, names: list[str]) -> list[str]:
            return [name for name in names if Path(parent, name) in damaged]

        make_private(folder)
        self._copy_intact_versions(folder)
        shutil.copytree(source, folder, symlinks=True, ignore=damaged_among, dirs_exist_ok=True)
        for top in (folder, folder / self.backup.home.root.name):  # A share with fixed modes has made them readable.
            set_mode(top, 0o700)
        if not self.is_checked:
            yield (
                "This backup has no list of its files that can be read, so they cannot be checked. Unless a release "
                "before 0.7.0 made it, it may be incomplete."
            )
            return
        is_same_site = self.backup.is_of(self.home)
        later = [name for name in self.others if is_same_site and self._has_other_version(name)]
        for name in later:
            _copy(self._present(name), folder / name)
        lost = sorted({*self.others} - {*later})
        for name in lost:
            # A record that protects privacy must stop the job that reads it. Without the file, that job would go on.
            if is_decision(Path(name)) or is_history(Path(name)):
                make_private((folder / name).parent)
                (folder / name).touch()
            with suppress(OSError):
                _copy(source / name, folder / name)
        for names, outcome in (
            (self.repairable, "were replaced by intact copies from the folder that was here"),
            (self.blobs, "are left out. They are updates or models, which other members' stores may have"),
            (later, "were taken from the folder that was here. Check them, because they differ from the backup's"),
            (lost, "are still damaged or missing. Repair them before any job starts"),
        ):
            if names:
                yield f"These damaged files of the backup {outcome}: {some_names(names)}."

    def _copy_intact_versions(self, folder: Path) -> None:
        digests = self.backup.digests()
        for name in self.repairable:
            _copy(self._present(name), folder / name)
            if file_digest(folder / name) != digests[name]:  # The network still runs.
                raise BackupError(
                    f"{self._present(name)} has just changed, and cannot replace the backup's damaged copy",
                    remedy="Nothing was stopped or replaced. Run the command again.",
                )

    def _present(self, name: str) -> Path:
        """Return where the site now has a file of the backup."""
        if self.backup.folder / name == self.backup.consortium:
            return self.home.consortium_file
        return self.home.root.joinpath(*Path(name).parts[1:])

    def _has_other_version(self, name: str) -> bool:
        is_ledger = any(path.match(ledger) for path in (Path(name), *Path(name).parents) for ledger in _LEDGERS)
        file = self._present(name)
        return not is_ledger and file_digest(file) is not None and file.lstat().st_size > 0


def _copy(source: Path, target: Path) -> None:
    if not target.parent.exists():
        make_private(target.parent)
    shutil.copy2(source, target, follow_symlinks=False)


def some_names(names: Sequence[str]) -> str:
    """Return the first names of a list, and the number of the others."""
    return ", ".join(names[:_NAMED]) + (f" and {len(names) - _NAMED:,} more" if names[_NAMED:] else "")
