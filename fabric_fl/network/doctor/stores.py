"""Check that the organisations on this machine can read all members' blob stores."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from fabric_fl.blobs import BlobMissingError, BlobStore, BlobStoreError
from fabric_fl.jobs.stores import store_of
from fabric_fl.network.directory import Home, shown
from fabric_fl.network.doctor.finding import Finding
from hlf.profile import ParticipantFile

NO_BLOB = "0" * 64
"""A digest that no blob has, used to probe whether a store responds."""
_MAX_THREADS = 16


def check_store_list(participants: Mapping[Path, ParticipantFile], members: Sequence[str], home: Home) -> list[Finding]:
    """Find members whose blob store is missing from a local organisation's participant.json.

    Args:
        participants: Settings of each local organisation, by the path of its participant.json.
        members: The consortium's MSP ids.
        home: The network's directory.
    """
    return [
        Finding(
            f"{shown(file)} names no blob store of {member}: your organisation cannot read its updates",
            f"{home.command('network', 'up')} adds it, if network/consortium.yaml says where it is (`blobs`). Or write "
            "it into `stores` of that file.",
        )
        for file, settings in participants.items()
        for member in members
        if member not in {settings.msp_id, *settings.stores}
    ]


def check_stores_respond(
    participants: Mapping[Path, ParticipantFile], members: Sequence[str], home: Home
) -> list[Finding]:
    """Probe each member's blob store with a dummy request, and return a finding for each that cannot be reached.

    Args:
        participants: Settings of each local organisation, by the path of its participant.json.
        members: MSP IDs of the current members.
        home: The network's directory. A store's folder inside it may be missing without a finding, because the
            folder is created only when the first blob is written.
    """

    def ask(file: Path, settings: ParticipantFile, member: str) -> Finding | None:
        """Probe one member's blob store, and return a finding if it cannot be reached."""
        place = Path(settings.place_of(member))
        if place.is_relative_to(home.root) and not place.exists():
            return None
        try:
            _probe_blob_store(store_of(settings, member))
        except BlobStoreError as error:
            return Finding(f"{shown(file)}, the blob store of {member}: {error.message}", error.remedy)
        return None

    questions = [
        (file, settings, member)
        for file, settings in participants.items()
        for member in members
        if member in {settings.msp_id, *settings.stores}
    ]
    with ThreadPoolExecutor(_MAX_THREADS) as pool:
        return [finding for finding in pool.map(lambda question: ask(*question), questions) if finding is not None]


def _probe_blob_store(store: BlobStore) -> None:
    """Ask a blob store for a blob that does not exist, so that an unreachable store raises its error."""
    if not store.is_directory:
        store.has(NO_BLOB)
        return
    try:
        store.path(NO_BLOB, 0)
    except BlobMissingError:
        return
