"""Read and replace the blocks of an audit export, as somebody would who knows its format."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from fabric_fl.audit import archive
from fabric_fl.audit.export_blocks import read_blocks


def blocks_of(path: Path) -> list[bytes]:
    return list(read_blocks(archive.read(path)))


def block_file(blocks: Iterable[bytes]) -> dict[str, bytes]:
    """Return the file that holds these blocks, by its name, in the format that the manual describes."""
    return {"blocks.bin": b"".join(struct.pack(">I", len(block)) + block for block in blocks)}


def with_blocks(source: Path, target: Path, blocks: Sequence[bytes], **about: Any) -> Path:
    """Write a copy of an export with other blocks, and a manifest that fits them."""
    read = archive.read(source)
    files = {name: read.content(name) for name in read.members}
    archive.write(target, {**read.about, "height": len(blocks), **about}, files | block_file(blocks))
    return target
