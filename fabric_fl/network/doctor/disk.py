"""Whether the disks that a network writes to have room."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from fabric_fl.network.directory import shown
from fabric_fl.network.doctor.finding import Finding

_FULL = 90
"""Per cent from which on a disk is worth a warning."""
_FILLING = 80
"""Per cent from which on it is worth one where old blobs are never deleted."""


def never_cleared(
    stores: Mapping[Path, Path], usage: Callable[[Path], tuple[int, int, int]] = shutil.disk_usage
) -> list[Finding]:
    """Find blob stores that keep everything although their disk is filling.

    Args:
        stores: Directories of blobs that nobody deletes, by the participant.json that could say otherwise.
        usage: Returns the bytes of a folder's disk: all, taken, free.
    """
    findings = []
    for file, store in stores.items():
        if not store.exists():
            continue
        total, _, free = usage(store)
        percent = 100 * (total - free) // total if total else 0
        if percent >= _FILLING:
            findings.append(
                Finding(
                    f"the disk of {shown(store)} is {percent}% full, and its blobs are never deleted",
                    f'Write `"keep": "horizon",` into {shown(file)}: blobs are then deleted after their horizon.',
                )
            )
    return findings


def filling(places: Iterable[Path], usage: Callable[[Path], tuple[int, int, int]] = shutil.disk_usage) -> list[Finding]:
    """Find disks of which nine tenths or more are taken.

    Args:
        places: Folders that are written to; those on one disk are one finding.
        usage: Returns the bytes of a folder's disk: all, taken, free.
    """
    findings: dict[int, Finding] = {}
    for place in places:
        if not place.exists():
            continue
        total, _, free = usage(place)
        percent = 100 * (total - free) // total if total else 0
        if percent >= _FULL:
            finding = Finding(
                f"the disk of {shown(place)} is {percent}% full: {free / 1e6:,.0f} MB are left",
                "Free some space: a full disk stops the ledger, and every job that writes there.",
            )
            findings.setdefault(place.stat().st_dev, finding)
    return list(findings.values())
