"""Keep what an organisation has refused, erased and analysed since a backup, from the folder that a restore sets aside.

That folder may be damaged, so nothing is taken from it that permits more: no approval, colleague or rule.
"""

from __future__ import annotations

import filecmp
import json
import shutil
import zipfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from fabric_fl.jobs.approval_policy import APPROVALS_FOLDER
from fabric_fl.learning.disclosure.history_store import FORGOTTEN_FILE
from fabric_fl.learning.privacy.keys import DECLARING_KEY
from fabric_fl.network.backup import TABLE_COPIES
from hlf.mspdir import make_private
from hlf.osutil.atomic_write import PRIVATE, write_atomically

_HISTORY = (
    *("studies/*.json", "studies/*/[0-9]*.npz", "studies/*/*.known", "counts/*.json"),
    *("*/totals.json", "*/data-digests.json", ".holdouts", ".equal-records*"),
)
"""The files of a private folder that say which records were used, and which were held out."""
_HISTORY_KEY = "studies/key"
_DECISIONS = "[0-9]*.json"
_TABLES = "desk/files"
_SETTINGS = ("participant.json", "assignments.yaml", "desk/people.json", "desk/parts/*.json", "devices/*.sqlite")


def keep_history(newer: Path, restored: Path, backup_time: float) -> bool:
    """Copy a private folder's newer history, with its erasures, to the restored one; return whether it was intact.

    The folder may also be older than the backup. A backup that was copied may have lost the times of its files.
    """
    is_intact = newer.is_dir()
    for key in (DECLARING_KEY, _HISTORY_KEY):
        if (newer / key).exists() and not (restored / key).exists():
            is_intact &= _copy_if_readable(newer / key, restored / key)
    if not _is_same(newer / _HISTORY_KEY, restored / _HISTORY_KEY):
        return False  # Hashes under two keys cannot be compared.
    for name in _names(newer, *_HISTORY):
        source, target = newer / name, restored / name
        if not target.exists() or source.stat().st_mtime > min(target.stat().st_mtime, backup_time):
            is_intact &= _copy_if_readable(source, target)
    for name in _names(newer, TABLE_COPIES):
        record = name.with_suffix(".npz")
        if _is_same(newer / record, restored / record):  # Otherwise the copy may be from before an erasure.
            is_intact &= _copy_if_readable(newer / name, restored / name)
    compared = (Path(DECLARING_KEY), Path(FORGOTTEN_FILE), *_names(restored, *_HISTORY))
    return is_intact and all(_is_same(newer / name, restored / name) for name in compared)


def keep_refusals(newer: Path, restored: Path) -> bool:
    """Add the newer refusals and withdrawals to the restored decisions; return whether all were intact."""
    newer, restored = newer / APPROVALS_FOLDER, restored / APPROVALS_FOLDER
    is_intact = all((newer / name).exists() for name in _names(restored, f"*/{_DECISIONS}"))
    for task in sorted({name.parent for name in _names(newer, f"*/{_DECISIONS}")}):
        known = Counter(file.read_bytes() for file in (restored / task).glob(_DECISIONS))
        number = known.total()
        for file in sorted((newer / task).glob(_DECISIONS)):
            try:
                decision = json.loads(content := file.read_bytes())
                is_refusal, request = decision["what"] != "approved", decision["asked"]
            except (OSError, ValueError, KeyError, TypeError):
                is_intact = False
                continue
            known[content] -= 1
            if is_refusal and known[content] < 0:
                number += 1
                make_private(restored / task)
                write_atomically(restored / task / f"{number:06}.json", content, mode=PRIVATE)
                write_atomically(restored / task / "asked.json", json.dumps(request), mode=PRIVATE)
    return is_intact


def keep_tables_deleted(newer: Path, restored: Path) -> bool:
    """Delete the restored tables that were since deleted in the web interface; return False if that is not known."""
    tables = [folder for folder in (restored / _TABLES).glob("*") if folder.is_dir()]
    if tables and not (newer / _TABLES).is_dir():
        return False
    for folder in tables:
        if not (newer / _TABLES / folder.name).exists():
            shutil.rmtree(folder)
    return True


def changed_settings(newer: Path, restored: Path) -> list[str]:
    """Return an organisation's files of rules, colleagues, jobs and devices that differ from the backup's."""
    names = {*_names(newer, *_SETTINGS), *_names(restored, *_SETTINGS)}
    return sorted(str(name) for name in names if not _is_same(newer / name, restored / name))


def _names(folder: Path, *patterns: str) -> Iterator[Path]:
    return (file.relative_to(folder) for pattern in patterns for file in folder.glob(pattern))


def _is_same(first: Path, second: Path) -> bool:
    try:
        return filecmp.cmp(first, second, shallow=False)
    except OSError:
        return not (first.exists() or second.exists())


def _copy_if_readable(source: Path, target: Path) -> bool:
    try:
        if source.suffix in (".npz", ".table"):
            with zipfile.ZipFile(source) as archive:
                if archive.testzip() is not None:
                    return False
        elif source.suffix == ".json":
            json.loads(source.read_bytes())
        elif source.name.endswith("key") and not bytes.fromhex(source.read_text()):
            return False
    except (OSError, ValueError, EOFError, zipfile.BadZipFile):
        return False
    make_private(target.parent)
    shutil.copy2(source, target)
    return True
