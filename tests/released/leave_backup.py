"""Write the backup of a network with a half-done masked task, and with a finished one whose data North has revoked.

    python tests/released/leave_backup.py tests/released/VERSION

runs it with the version on PYTHONPATH. After the backup, that version finishes the masked task, which gives the
expected digests and payments. All records are made up.
"""

from __future__ import annotations

import json
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

from leave import pack
from leave_own_code import NAMES, STOPPED_IN, Records, create, fit_line, line, records, register, train
from leave_unfinished import command, outcome

import fabric_fl as fl
from fabric_fl import network
from fabric_fl.network.backup import back_up

PURPOSE = "research"
PORTS = range(14_050, 14_060)
"""A restored network listens where it did before. `free_ports` never gives these ports to another test."""


def declared_records(site: int) -> Records:
    return records(site, 20, 200)


def create_for_purpose(me: fl.Participant, task: str, **fields: Any) -> None:
    me.create_task(task, fl.weights_of(line()), rounds=1, purpose=PURPOSE, scoring={"rule": "none"}, **fields)


def train_and_revoke(home: Path, export: Path) -> None:
    """Let all train the task ``revoked`` on declared records, revoke North's, and export the task."""

    def take_part(site: int) -> None:
        with fl.connect(home / f"org{site + 1}") as me:
            me.train("revoked", declared_records(site), model=line, fit=fit_line, accept="plain-updates")

    for site in range(len(NAMES)):
        with fl.connect(home / f"org{site + 1}") as me:
            me.declare(PURPOSE, declared_records(site))
    with fl.connect(home / "org1") as north, ThreadPoolExecutor(len(NAMES)) as pool:
        create_for_purpose(north, "revoked", min_updates=len(NAMES), masking=False)
        list(pool.map(take_part, range(len(NAMES))))
        command(home, "participant", "revoke", PURPOSE, "1")
        north.export_audit("revoked", export)


def leave(folder: Path) -> None:
    """Write ``backup.tar.xz`` and ``backup.json`` into a folder."""
    with mock.patch("fabric_fl.network.consortium.free_ports", return_value=PORTS):
        consortium = network.Consortium.default(len(NAMES)).on_free_ports()
    with tempfile.TemporaryDirectory() as temporary:
        home, kept = Path(temporary, ".network"), Path(temporary, "kept")
        kept.mkdir()
        try:
            network.up(consortium, home=home, engine="devnet")
            register(home)
            train_and_revoke(home, kept / "revoked.tar")
            create(home, "masked")
            train(home, "masked", STOPPED_IN)
            back_up(kept / "backup", home)
            train(home, "masked")
            expected = {task: outcome(home, task) for task in ("revoked", "masked")}
        finally:
            network.down(home)
        pack(kept, folder / "backup.tar.xz")
        (folder / "backup.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    leave(Path(sys.argv[1]))
