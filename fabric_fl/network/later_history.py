"""Keep which records an organisation has used and erased since a backup, from the folder that a restore sets aside.

That folder may be damaged, or older than the backup, and a damaging write also gives a file a later time. So a file
replaces the backup's only if its own reader accepts it, and it contains what the backup's has.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Hashable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from fabric_fl.disclosure.records.history_merge import is_copy_current, merge_erasures
from fabric_fl.disclosure.records.history_store import FORGOTTEN_FILE, load_past_analysis, stored_records_digest
from fabric_fl.disclosure.records.populations import overlapping_pairs
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.columns.own_totals import read_totals
from fabric_fl.learning.datasets import known_records
from fabric_fl.learning.datasets.holdout import read_dividing_rule, read_held_out_hashes
from fabric_fl.learning.privacy.keys import DECLARING_KEY, read_key
from fabric_fl.network.backup import TABLE_COPIES, is_same_content, names_in
from hlf.mspdir import make_private
from hlf.osutil.json_files import json_strings, read_json

_Reader = Callable[[Path], Iterable[Hashable]]
"""Returns the entries of a file, or raises an error if the file is damaged."""


def _written_once(read: Callable[[Path], object]) -> _Reader:
    def entries(file: Path) -> list[bytes]:
        read(file)
        return [file.read_bytes()]

    return entries


_HISTORY_KEY = "studies/key"
_ANALYSES = "studies/*/[0-9]*.npz"
_HASHED: dict[str, _Reader] = {
    _HISTORY_KEY: _written_once(read_key),
    _ANALYSES: _written_once(load_past_analysis),
    "studies/*/*.known": lambda _: (),
}
"""The files that are of use only with the same key. Without them, jobs find their tasks to be forgotten."""
_HISTORY: dict[str, _Reader] = {
    **_HASHED,
    DECLARING_KEY: _written_once(read_key),
    f"studies/{'[0-9a-f]' * 64}.json": _written_once(stored_records_digest),
    "studies/populations.json": overlapping_pairs,
    "counts/*.json": _written_once(lambda file: read_json(file, sum)),
    "*/totals.json": _written_once(read_totals),
    "*/data-digests.json": _written_once(lambda file: read_json(file, json_strings)),
    ".holdouts": lambda file: enumerate(read_json(file, json_strings)),
    ".equal-records": _written_once(read_dividing_rule),
    ".equal-records-*": lambda file: read_held_out_hashes(file).tolist(),
    known_records.PATTERN: lambda file: known_records.read_version(file).hashes.tolist(),
}
"""The files of a private folder that say which records were used, and which were held out."""


def is_history(file: Path) -> bool:
    """Return whether a path is that of a record of which data were used or held out."""
    return any(map(file.match, _HISTORY))


def keep_history(newer: Path, restored: Path) -> Iterator[Path]:
    """Add a private folder's history and erasures to the restored one; yield its files that are lost or unusable."""
    if not newer.is_dir():
        yield newer
        return
    keys = [_entries(folder / _HISTORY_KEY, _HISTORY[_HISTORY_KEY]) for folder in (newer, restored)]
    has_one_key = len(set().union(*filter(None, keys))) == 1 or not any(newer.glob(_ANALYSES))
    copies = [name for name in names_in(TABLE_COPIES, newer) if _is_copy_current(newer, restored, name)]
    for pattern, read in _HISTORY.items():
        for name in names_in(pattern, newer, restored):
            source, target = newer / name, restored / name
            is_comparable = has_one_key or pattern not in _HASHED
            if is_comparable and _take_if_complete(source, target, read):
                continue
            if pattern != _ANALYSES or not merge_erasures(source, target):
                yield source
    for name in copies:
        if (restored / name).with_suffix(".npz").exists():
            shutil.copy2(newer / name, restored / name)
    if not is_same_content(newer / FORGOTTEN_FILE, restored / FORGOTTEN_FILE):
        yield newer / FORGOTTEN_FILE  # Jobs have found that folder to be older than the ledger.


def _is_copy_current(newer: Path, restored: Path, name: Path) -> bool:
    with suppress(FabricFLError, OSError):
        return is_copy_current(newer / name, (restored / name).with_suffix(".npz"))
    return False


def _take_if_complete(source: Path, target: Path, read: _Reader) -> bool:
    """Copy a file if it is intact and has all entries of `target`; return whether that is so."""
    entries = _entries(source, read)
    if entries is None or not entries.issuperset(_entries(target, read) or ()):
        return False
    make_private(target.parent)
    shutil.copy2(source, target)
    return True


def _entries(file: Path, read: _Reader) -> set[Hashable] | None:
    with suppress(FabricFLError, OSError):
        if file.exists():
            return set(read(file))
    return None
