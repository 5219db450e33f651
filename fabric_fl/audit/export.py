"""Export a task's blocks, root certificates and blobs to one file, for an offline audit."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from cryptography import x509
from fabric_protos.common import common_pb2

from fabric_fl.audit import archive
from fabric_fl.audit.chain import TemporarySpaceError
from fabric_fl.audit.export_blobs import Blobs, collect, validated_rounds
from fabric_fl.audit.export_blocks import with_length
from fabric_fl.audit.progress import Notify, reported
from fabric_fl.audit.roots import root_certificates
from fabric_fl.audit.task_end import TaskEnd
from fabric_fl.blobs import BlobReader
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.configvalidator import is_configuration
from hlf.gateway import connect
from hlf.gateway.network import Network
from hlf.profile import ConnectionProfile, ProfileError

SCHEMA = 3
ABOUT = {
    "blobs": bool,
    "chaincode": str,
    "channel": str,
    "height": int,
    "missing": list,
    "schema": int,
    "task": str,
    "withheld": list,
}
"""The manifest's fields besides the list of files, with their types. Schema 1 has no `withheld`.

If files were freed, there is also `freed`: the MSP IDs of those who freed them, by the round's number.
"""


@dataclass(frozen=True)
class Exported:
    """A summary of a written audit export: its numbers of blocks and blobs, and what was left out.

    Attributes:
        missing: Digests of blobs that no store had any more.
        withheld: Numbers of the committed rounds whose updates were left out, because the exporting organisation is not
            one of their validators.
        without: Reason why the export has no blobs; empty if it has them.
    """

    blocks: int
    blobs: int
    missing: tuple[str, ...]
    withheld: tuple[int, ...]
    without: str


def export(
    network: Network,
    chaincode: str,
    task_id: str,
    path: Path,
    reader: BlobReader | None = None,
    organisation: str | None = None,
    *,
    until_task_end: bool = False,
    notify: Notify | None = None,
) -> Exported:
    """Write a task's export: the blocks of its channel, the organisations' root certificates, and its blobs.

    Args:
        network: The channel; its peer's blocks are exported.
        chaincode: The contract's name.
        task_id: The task.
        path: File to write.
        reader: Source of the blobs; None for an export without blobs.
        organisation: MSP ID of the exporter. Only the updates of rounds that it validates are included. None includes
            all rounds.
        until_task_end: End with the last block that wrote one of the task's records, not with the channel's newest.
            The cost then stays the same as the channel grows, but later revocations are not covered.
        notify: Receives a sentence about the progress every ten seconds.

    Raises:
        LedgerRefused: There is no such task.
        GatewayError: The peer's blocks could not be read.
        FabricFLError: There are too many blobs (FL-AUDIT-EXPORT-SIZE), or no space for the blocks (FL-AUDIT-DISK).
    """
    ledger = FLLedger.on(network, chaincode)
    task = ledger.task(task_id)
    end = TaskEnd(ledger, chaincode, task_id) if until_task_end else None
    height = network.height()  # Read before the blobs, so that they cover every round in the exported blocks.
    blobs, without = Blobs({}, (), ()), "they were not requested"
    if reader is not None:
        without = ""
        if validated_rounds(ledger.rounds(task_id), organisation):
            blobs = collect(ledger, reader, task, organisation, notify)
        else:
            without = f"they are for validators, and {organisation} validates no round of {task_id}"
    with tempfile.TemporaryDirectory(prefix="fabric-fl-export-") as folder:  # A chain may not fit into memory.
        stored = Path(folder) / archive.BLOCKS
        with network.block_events(start_block=0) as events:
            blocks = reported(islice(events, height), height, "read {} blocks", notify)
            height, certificates = _store(end.up_to(blocks) if end else blocks, stored)
        about = {
            "blobs": not without,
            "chaincode": chaincode,
            "channel": network.name,
            "height": height,
            "missing": list(blobs.missing),
            "schema": SCHEMA,
            "task": task_id,
            "withheld": list(blobs.withheld),
            **({"freed": {str(number): list(names) for number, names in blobs.freed.items()}} if blobs.freed else {}),
        }
        blob_files = {f"blobs/{digest}": file.path for digest, file in blobs.files.items()}
        archive.write(path, about, {archive.BLOCKS: stored, **certificates, **blob_files})
    if notify is not None:
        notify(
            "The file also has the ledger's records of all other tasks, with their columns, initial counts and "
            "metrics. Agree with the members on who may get it."
        )
    return Exported(height, len(blobs.files), blobs.missing, blobs.withheld, without)


def _store(blocks: Iterable[common_pb2.Block], path: Path) -> tuple[int, dict[str, bytes]]:
    """Write blocks to a file; return their number, and the export's files with the root certificates in them."""
    count, roots = 0, dict[str, set[x509.Certificate]]()
    try:
        with path.open("wb") as file:
            for block in blocks:
                if is_configuration(block):
                    for msp_id, msp in ChannelConfig.from_block(block).msps.msps.items():
                        roots.setdefault(msp_id, set()).update(msp.root_certs)
                file.write(with_length(block.SerializeToString()))
                count += 1
    except OSError as error:
        raise TemporarySpaceError(error.strerror or error) from error
    return count, root_certificates(roots)


def export_as(
    folder: Path | None,
    task_id: str,
    path: Path,
    reader: BlobReader | None,
    *,
    until_task_end: bool = False,
    notify: Notify | None = None,
) -> Exported:
    """Connect as the organisation with this configuration folder, and `export` what it may read of a task."""
    if folder is None:
        raise ProfileError("an export needs your organisation's folder", remedy="Connect with `fabric_fl.connect`.")
    profile = ConnectionProfile.load(folder)
    settings = profile.participant
    with connect(profile) as gateway:
        network, chaincode, me = gateway.network(settings.channel), settings.chaincode, settings.msp_id
        try:
            return export(network, chaincode, task_id, path, reader, me, until_task_end=until_task_end, notify=notify)
        except OSError as error:
            raise FabricFLError(
                f"cannot write {path}: {error.strerror or error}",
                code="FL-OUTPUT-FILE",
                remedy="Choose a folder that exists, is writable and has free space.",
            ) from error
