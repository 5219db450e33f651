"""Keep what an organisation has refused and deleted since a backup, from the folder that a restore sets aside.

That folder may be damaged. So nothing is taken from it that permits more, such as an approval, a colleague or a rule,
and a file that it lacks is no decision.
"""

from __future__ import annotations

import shutil
from collections import Counter
from collections.abc import Iterator
from operator import itemgetter
from pathlib import Path

from fabric_fl.jobs.approval_policy import (
    APPROVALS_FOLDER,
    DECISIONS,
    decision_files,
    is_intact_decision,
    next_decision_file,
)
from fabric_fl.network.backup import is_same_content, names_in
from hlf.mspdir import make_private
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.json_files import read_cache, read_json, write_json

_TABLES = "desk/files"
_DELETED_TABLES = "desk/deleted-tables"
_SETTINGS = ("participant.json", "assignments.yaml", "desk/people.json", "desk/parts/*.json", "devices/*.sqlite")


def is_decision(file: Path) -> bool:
    """Return whether a path is that of an approval, a refusal or a withdrawal."""
    return file.match(f"{APPROVALS_FOLDER}/*/{DECISIONS}")


def keep_refusals(newer: Path, restored: Path) -> Iterator[Path]:
    """Add the newer refusals and withdrawals to the restored decisions; yield the files that are lost or damaged."""
    names = names_in(f"{APPROVALS_FOLDER}/*/{DECISIONS}", newer, restored)
    yield from (newer / name for name in names if not (newer / name).exists())
    for task in sorted({name.parent for name in names}):
        backed_up = {file.name: file.read_bytes() for file in decision_files(restored / task)}
        known = Counter(backed_up.values())
        for file in decision_files(newer / task):
            if not is_intact_decision(file):
                yield file
                if file.name not in backed_up:  # It may be a withdrawal, so it must go on stopping the task's job.
                    _add_decision(restored / task, b"")
                continue
            what, request = read_json(file, itemgetter("what", "asked"))
            content = file.read_bytes()
            known[content] -= 1
            if what != "approved" and known[content] < 0:
                _add_decision(restored / task, content)
                write_json(restored / task / "asked.json", request)


def keep_tables_deleted(newer: Path, restored: Path) -> list[str]:
    """Delete the restored tables that were since deleted in the web interface; return the names of the lost ones."""
    for mark in names_in(f"{_DELETED_TABLES}/*", newer):
        make_private((restored / mark).parent)
        (restored / mark).touch(PRIVATE)
    lost = []
    for table in names_in(f"{_TABLES}/[!.]*", restored):
        if (restored / _DELETED_TABLES / table.name).exists():
            shutil.rmtree(restored / table)
        elif not (newer / table).exists():
            lost.append(str(read_cache(restored / table / "about.json", itemgetter("name"), table)))
    return lost


def changed_settings(newer: Path, restored: Path) -> list[str]:
    """Return an organisation's files of rules, colleagues, jobs and devices that differ from the backup's."""
    names = (name for pattern in _SETTINGS for name in names_in(pattern, newer, restored))
    return sorted(str(name) for name in names if not is_same_content(newer / name, restored / name))


def _add_decision(folder: Path, content: bytes) -> None:
    make_private(folder)
    write_atomically(next_decision_file(folder), content, mode=PRIVATE)
