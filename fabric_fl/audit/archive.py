"""Write and read an audit export as a canonical tar archive, in which any changed byte is detected.

The contents determine every byte: the manifest comes first, and the other files follow in its order. Headers have no
owner, time or mode, padding is zeros, and two empty blocks end the archive. So a changed byte contradicts either the
manifest or this format, and `read` reports where.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, BinaryIO

from fabric_fl.audit.finding import Finding
from fabric_fl.errors import FabricFLError
from fl_chaincode import canonical
from hlf.osutil.atomic_write import PRIVATE
from hlf.osutil.portability import set_mode

BLOCK = 512
END = bytes(2 * BLOCK)
MANIFEST = "manifest.json"
SUM = "manifest.sha256"
BLOCKS = "blocks.bin"
_MAX_MANIFEST_BYTES = 1 << 25
"""Maximum size of a manifest in bytes. Parsed JSON takes up to twenty times as much memory."""
_BYTES_OF_LISTED, _BYTES_OF_MISSING = 167, 67
"""The fewest bytes that a manifest needs for a blob in the archive, and for the digest of a missing one."""
MAX_BYTES_IN_MEMORY = 1 << 27
"""Maximum size in bytes of a file or block that is read into memory. gRPC delivers no block of more than 100 MiB."""
_STREAMED = ("blobs/", BLOCKS)
_MAX_USTAR_BYTES, _MAX_FILE_BYTES = 8**11 - 1, 2**63 - 1
_CHUNK = 1 << 20
_COMPRESSED = (b"\x1f\x8b", b"BZh", b"\xfd7zXZ", b"\x28\xb5\x2f\xfd", b"PK\x03\x04")  # gzip, bzip2, xz, Zstandard, ZIP
_INVALID_MANIFEST = (ValueError, KeyError, TypeError, AttributeError, RecursionError)


@dataclass(frozen=True)
class Member:
    """A file in the archive.

    Attributes:
        offset: Position of the file's first byte in the archive.
        size: Size in bytes.
        sha256: Hexadecimal SHA-256 digest of the content.
    """

    name: str
    offset: int
    size: int
    sha256: str


@dataclass(frozen=True)
class Archive:
    """The manifest and files of an audit export's tar archive, as found when the archive was read.

    Attributes:
        about: The manifest without its list of files.
        findings: Deviations from the format or the manifest. If there are any, members may be missing.
    """

    path: Path
    about: Mapping[str, Any]
    members: Mapping[str, Member]
    findings: tuple[Finding, ...]

    def content(self, name: str) -> bytes:
        """Read one file of the archive into memory, however large it is. Raise `KeyError` for an unknown name."""
        member = self.members[name]
        with self.path.open("rb") as file:
            file.seek(member.offset)
            return file.read(member.size)

    def extract(self, name: str, target: Path) -> None:
        """Copy one file of the archive to the path `target`.

        Raises:
            KeyError: There is no member of that name.
            OSError: The file cannot be written.
        """
        member = self.members[name]
        with self.path.open("rb") as file, target.open("wb") as copy:
            file.seek(member.offset)
            for chunk in _read_in_chunks(file, member.size):
                copy.write(chunk)

    def names(self, folder: str) -> list[str]:
        """Return the full names of the archive's files under `folder`, in the archive's order."""
        return [name for name in self.members if name.startswith(f"{folder}/")]


def can_list(present: int, missing: int) -> bool:
    """Return False if no manifest has room for this many blobs in the archive, and this many missing ones."""
    return present * _BYTES_OF_LISTED + missing * _BYTES_OF_MISSING <= _MAX_MANIFEST_BYTES


def write(path: Path, about: Mapping[str, Any], files: Mapping[str, bytes | Path]) -> None:
    """Write an audit export as a tar archive with a manifest of digests; equal contents give equal bytes.

    Args:
        path: File to write. An existing file is replaced. Only its owner can read it, because it can hold updates.
        about: Metadata to store in the manifest.
        files: Contents by member name, in archive order.

    Raises:
        FabricFLError: The manifest is larger than `read` accepts (FL-AUDIT-EXPORT-SIZE).
    """
    listed = []
    for name, content in files.items():
        with _open_content(content) as source:
            digest = hashlib.sha256()
            for chunk in iter(lambda: source.read(_CHUNK), b""):
                digest.update(chunk)
            listed.append({"name": name, "sha256": digest.hexdigest(), "size": source.tell()})
    manifest = canonical.encode({**about, "files": listed})
    if len(manifest) > _MAX_MANIFEST_BYTES:
        raise FabricFLError(
            f"the list of {len(listed)} files is too long for an export",
            code="FL-AUDIT-EXPORT-SIZE",
            remedy="Export the task without blobs, or audit it with `fabric-fl audit TASK`.",
        )
    with open(path, "wb", opener=lambda name, flags: os.open(name, flags, PRIVATE)) as target:
        set_mode(target.fileno(), PRIVATE)  # The file may have existed.
        _write_tar_member(target, MANIFEST, manifest)
        _write_tar_member(target, SUM, _checksum_line(manifest))
        for name, content in files.items():
            _write_tar_member(target, name, content)
        target.write(END)


def read(path: Path) -> Archive:
    """Read an audit export's tar archive, checking its exact layout and each member's digest in the manifest."""
    with path.open("rb") as file:
        return _read_and_check_archive(path, file)


def incompleteness(path: Path) -> str:
    """Return what to say of a file that is empty, compressed or cut short, which is no sign of a forgery; else ""."""
    size = path.stat().st_size
    with path.open("rb") as file:
        start = file.read(len(MANIFEST))
        if start.startswith(_COMPRESSED):
            return "it is compressed, so unpack it to a .tar file"
        file.seek(0)
        is_cut = MANIFEST.encode().startswith(start) and size < _least_size(file)
    fault = f"is incomplete, and ends after {size:,} bytes" if size else "is empty"
    return f"it {fault}, so copy or export it again" if is_cut else ""


def _least_size(file: BinaryIO) -> int:
    """Return how many bytes an archive must have, as far as its intact beginning shows."""
    size = _read_header_size(file, MANIFEST)
    if size is None or size > _MAX_MANIFEST_BYTES:
        return BLOCK
    manifest = file.read(size)
    checksum = _checksum_line(manifest)
    sizes = [size, len(checksum)]
    file.seek(-size % BLOCK + BLOCK, io.SEEK_CUR)
    if file.read(len(checksum)) == checksum:
        with suppress(*_INVALID_MANIFEST):
            sizes += [member.size for member in _parse_file_list(json.loads(manifest)["files"])]
    return sum(BLOCK + each + -each % BLOCK for each in sizes) + len(END)


def _read_and_check_archive(path: Path, file: BinaryIO) -> Archive:
    """Parse an open export archive's manifest, checksum and members, with a finding for each altered part."""
    size = _read_header_size(file, MANIFEST)
    if size is None or size > _MAX_MANIFEST_BYTES:
        return _unreadable_archive(path, f"the header of {MANIFEST}", 0)
    manifest = file.read(size)
    if len(manifest) != size or file.read(-size % BLOCK).strip(b"\0"):
        return _unreadable_archive(path, f"the padding after {MANIFEST}", BLOCK + size)
    start = file.tell()
    if _read_header_size(file, SUM) != len(_checksum_line(b"")):
        return _unreadable_archive(path, f"the header of {SUM}", start)
    if file.read(len(_checksum_line(b""))) != _checksum_line(manifest):
        return _unreadable_archive(
            path, f"{MANIFEST}, or its digest that follows it from byte {start + BLOCK} on,", BLOCK
        )
    if file.read(-len(_checksum_line(b"")) % BLOCK).strip(b"\0"):
        return _unreadable_archive(path, f"the padding after {SUM}", start + BLOCK + len(_checksum_line(b"")))
    try:
        about = json.loads(manifest)
        listed = _parse_file_list(about.pop("files"))
    except _INVALID_MANIFEST:
        return _unreadable_archive(path, f"{MANIFEST}, which is not a manifest,", BLOCK)
    return _read_members(path, file, about, listed)


def _parse_file_list(files: Any) -> list[Member]:
    """Parse and validate the manifest's list of files.

    Raises:
        ValueError: The list cannot be that of a valid archive.
    """
    members = []
    if not isinstance(files, list):
        raise ValueError("it has no list of files")  # noqa: TRY004 -- the caller handles ValueError
    for file in files:
        if {name: type(value) for name, value in file.items()} != {"name": str, "size": int, "sha256": str}:
            raise ValueError(f"{file} describes no file")
        _canonical_tar_header(file["name"], file["size"])
        if file["size"] > (_MAX_FILE_BYTES if file["name"].startswith(_STREAMED) else MAX_BYTES_IN_MEMORY):
            raise ValueError(f"{file} is too large for a file of its kind")
        members.append(Member(file["name"], 0, file["size"], file["sha256"]))
    if len({member.name for member in members}) != len(members):
        raise ValueError("a file is listed twice")
    return members


def _read_members(path: Path, file: BinaryIO, about: Mapping[str, Any], listed: list[Member]) -> Archive:
    """Read the archive members that the manifest lists, with a finding for each altered header or content."""
    findings, members = [], {}
    for entry in listed:
        start = file.tell()
        if file.read(BLOCK) != _canonical_tar_header(entry.name, entry.size):
            findings.append(_altered_part_finding(f"the header of {entry.name}", start))
        member = Member(entry.name, start + BLOCK, entry.size, entry.sha256)
        digest = hashlib.sha256()
        for chunk in _read_in_chunks(file, entry.size):
            digest.update(chunk)
        if digest.hexdigest() != entry.sha256:
            last = member.offset + entry.size - 1
            findings.append(_altered_part_finding(f"{entry.name}, which ends at byte {last}", member.offset))
        else:
            members[entry.name] = member
        if file.read(-entry.size % BLOCK) != bytes(-entry.size % BLOCK):
            findings.append(_altered_part_finding(f"the padding after {entry.name}", member.offset + entry.size))
    end = file.tell()
    if file.read(len(END) + 1) != END:
        findings.append(_altered_part_finding("the archive's end", end))
    return Archive(path, about, members, tuple(findings))


def _unreadable_archive(path: Path, part: str, offset: int) -> Archive:
    return Archive(path, {}, {}, (_altered_part_finding(part, offset),))


def _altered_part_finding(part: str, offset: int) -> Finding:
    return Finding("file", None, f"{part} has been changed", f"byte {offset}")


def _read_header_size(file: BinaryIO, name: str) -> int | None:
    header = file.read(BLOCK)
    try:
        size = tarfile.TarInfo.frombuf(header, "ascii", "strict").size
    except (tarfile.HeaderError, UnicodeDecodeError):
        return None
    return size if size >= 0 and header == _canonical_tar_header(name, size) else None


def _canonical_tar_header(name: str, size: int) -> bytes:
    """Return the tar header of a file in an audit export, which depends only on the file's name and size.

    The ustar format ends at 8 GiB. A larger size is written in GNU's form, which common programs also read.
    """
    member = tarfile.TarInfo(name)
    member.size = size
    return member.tobuf(tarfile.GNU_FORMAT if size > _MAX_USTAR_BYTES else tarfile.USTAR_FORMAT, "ascii", "strict")


def _write_tar_member(target: BinaryIO, name: str, content: bytes | Path) -> None:
    size = len(content) if isinstance(content, bytes) else content.stat().st_size
    target.write(_canonical_tar_header(name, size))
    with _open_content(content) as source:
        for chunk in _read_in_chunks(source, size):
            target.write(chunk)
    target.write(bytes(-size % BLOCK))


def _open_content(content: bytes | Path) -> BinaryIO:
    if isinstance(content, Path):
        return content.open("rb")
    return io.BytesIO(content)


def _read_in_chunks(source: BinaryIO, size: int) -> Iterator[bytes]:
    while size > 0:
        chunk = source.read(min(size, _CHUNK))
        if not chunk:
            return
        size -= len(chunk)
        yield chunk


def _checksum_line(manifest: bytes) -> bytes:
    """Return the line with the manifest's SHA-256 digest, in the format that `sha256sum --check` reads."""
    return f"{hashlib.sha256(manifest).hexdigest()}  {MANIFEST}\n".encode()
