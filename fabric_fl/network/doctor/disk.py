"""Find disks of a network that are nearly full, and blob stores that fill a disk because they never delete."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from fabric_fl._util.text import format_bytes
from fabric_fl.network.directory import shown
from fabric_fl.network.doctor.finding import Finding

_FULL_PERCENT = 90
"""Disk usage from which a warning is given."""
_FILLING_PERCENT = 80
"""Disk usage from which a warning is given if old blobs are never deleted."""


def check_retention(
    stores: Mapping[Path, Path], usage: Callable[[Path], tuple[int, int, int]] = shutil.disk_usage
) -> list[Finding]:
    """Return a finding for each blob store that never deletes blobs although its disk is filling up.

    Args:
        stores: Directories of blobs that are never deleted, by the participant.json that configures them.
        usage: Returns the total, used and free bytes of a folder's disk.
    """
    findings = []
    for file, store in stores.items():
        if not store.exists():
            continue
        total, _, free = usage(store)
        percent = 100 * (total - free) // total if total else 0
        if percent >= _FILLING_PERCENT:
            findings.append(
                Finding(
                    f"the disk of {shown(store)} is {percent}% full, and its blobs are never deleted",
                    f'Write `"keep": "horizon",` into {shown(file)}: blobs are then deleted after their horizon.',
                )
            )
    return findings


def check_disk_space(
    places: Iterable[Path], usage: Callable[[Path], tuple[int, int, int]] = shutil.disk_usage
) -> list[Finding]:
    """Find disks that are at least 90% full.

    Args:
        places: Folders that are written to. Those on the same disk give one finding.
        usage: Returns the total, used and free bytes of a folder's disk.
    """
    findings: dict[int, Finding] = {}
    for place in places:
        if not place.exists():
            continue
        total, _, free = usage(place)
        percent = 100 * (total - free) // total if total else 0
        if percent >= _FULL_PERCENT:
            finding = Finding(
                f"the disk of {shown(place)} is {percent}% full: {format_bytes(free)} are left",
                "Free some space, such as with `fabric-fl store free`: a full disk stops the ledger, and every job "
                "that writes there.",
            )
            findings.setdefault(place.stat().st_dev, finding)
    return list(findings.values())
