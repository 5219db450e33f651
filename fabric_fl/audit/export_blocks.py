"""Store a channel's blocks in an audit export, and read them again, one at a time.

From schema 3 on, all blocks are in one file, so that the manifest does not grow with the channel. Each follows its
length in four bytes, the most significant first. Earlier exports have a file for each block.
"""

from __future__ import annotations

from collections.abc import Iterator

from fabric_fl.audit.archive import BLOCKS, MAX_BYTES_IN_MEMORY, Archive
from fabric_fl.audit.chain import ChainBroken
from fabric_fl.audit.finding import Finding

_LENGTH_BYTES = 4
_FIRST_SCHEMA_WITH_ONE_FILE = 3


def with_length(block: bytes) -> bytes:
    """Return a serialised block as it is stored in an export."""
    return len(block).to_bytes(_LENGTH_BYTES) + block


def block_files(archive: Archive) -> list[str]:
    """Return the names of an export's files that hold its blocks, in the order of the chain."""
    if archive.about["schema"] >= _FIRST_SCHEMA_WITH_ONE_FILE:
        return [BLOCKS] if BLOCKS in archive.members else []
    return [name for number, name in enumerate(archive.names("blocks")) if name == f"blocks/{number:08d}.block"]


def read_blocks(archive: Archive) -> Iterator[bytes]:
    """Yield the serialised blocks of an export of any schema.

    Raises:
        ChainBroken: A block's length is impossible.
    """
    names = block_files(archive)
    if names != [BLOCKS]:
        yield from map(archive.content, names)
        return
    member, number = archive.members[BLOCKS], 0
    with archive.path.open("rb") as file:
        file.seek(member.offset)
        left = member.size
        while left:
            length = int.from_bytes(file.read(_LENGTH_BYTES))
            left -= _LENGTH_BYTES + length
            if left < 0 or length > MAX_BYTES_IN_MEMORY:
                raise ChainBroken(Finding("file", None, f"it cannot have {length} bytes", f"block {number}"))
            yield file.read(length)
            number += 1
