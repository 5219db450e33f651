"""Forge copies of an audit export, as a member could who knows the file's format but has no other member's key."""

from __future__ import annotations

import re
import tarfile
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path


def raise_payment(export: Path, copy: Path, transaction: str, msp_id: str) -> Path:
    """Write a copy in which the first digit of an organisation's payment in this transaction is 9."""
    payment = re.compile(f'({transaction}.*?"payments":{{[^}}]*"{msp_id}":)[0-9]'.encode(), re.DOTALL)

    def change(name: str, content: bytes) -> bytes:
        return payment.sub(rb"\g<1>9", content, count=1) if name == "blocks.bin" else content

    return _forge(export, copy, change)


def flip_bit(export: Path, copy: Path, digest: str) -> Path:
    """Write a copy in which one bit of the update with this digest is flipped."""

    def change(name: str, content: bytes) -> bytes:
        return content[:-1] + bytes([content[-1] ^ 1]) if name == f"blobs/{digest}" else content

    return _forge(export, copy, change)


def _forge(export: Path, copy: Path, change: Callable[[str, bytes], bytes]) -> Path:
    """Replace the first file that `change` alters, and correct the manifest, so that its checksums fit again."""
    with tarfile.open(export) as archive:
        whole = export.read_bytes()
        files = {member.name: whole[member.offset_data : member.offset_data + member.size] for member in archive}
    old, new = next((old, new) for name, old in files.items() if (new := change(name, old)) != old)
    manifest = files["manifest.json"]
    forged = manifest.replace(b'"sha256":"%b"' % _digest(old), b'"sha256":"%b"' % _digest(new))
    copy.write_bytes(whole.replace(old, new).replace(manifest, forged).replace(_digest(manifest), _digest(forged)))
    return copy


def _digest(content: bytes) -> bytes:
    return sha256(content).hexdigest().encode()
