"""Write and read files of named arrays, safetensors and npz, with only numpy. Reading runs no code from the file.

References:
    https://huggingface.co/docs/safetensors (format)
"""

from __future__ import annotations

import json
import re
import shutil
import stat
import zipfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from math import prod
from pathlib import Path
from typing import IO, Any, Literal

import numpy as np

from fabric_fl.aggregation.header import HEADER_LIMIT
from fabric_fl.aggregation.tensors import Array
from hlf.osutil.atomic_write import replacing

SAFETENSORS, NPZ = ".safetensors", ".npz"

Readers = dict[str, Callable[[], Array | None]]
"""By name, a function that reads an array of a file. bfloat16 becomes float32, and an unknown type None."""

# A file may come from anyone, so these limits bound the time and the memory that its description takes.
MAX_ARRAYS = 30_000
MAX_HEADER_BYTES = 12_000_000
MAX_JSON_VALUES = 400_000
MAX_DIRECTORY_BYTES = 2_000_000  # of a ZIP archive, which needs about 100 bytes for each array
_MAX_RANK = 32  # as in numpy 1

_METADATA = "__metadata__"
_NPY_HEADER = re.compile(
    rb"\{'descr': '([<>|][biufcSUV]\d{1,9})', 'fortran_order': (True|False), 'shape': \(([\d, ]{0,200})\), \} *\n"
)
_DTYPES = {f"{kind.upper()}{8 * size}": np.dtype(f"<{kind}{size}") for kind in "iu" for size in (1, 2, 4, 8)}
_DTYPES |= {"F16": np.dtype("<f2"), "F32": np.dtype("<f4"), "F64": np.dtype("<f8"), "C64": np.dtype("<c8")}
_DTYPES |= {"BOOL": np.dtype(bool)}


def write_arrays(path: Path, arrays: Mapping[str, Array]) -> None:
    """Write arrays in their order: as npz if the file's name ends so, and otherwise as safetensors."""
    if path.suffix == NPZ:
        with zipfile.ZipFile(path, "w") as archive:  # `np.savez` would take an array named `file` for its argument.
            for name, array in arrays.items():
                with archive.open(zipfile.ZipInfo(f"{name}.npy"), "w", force_zip64=True) as member:
                    np.save(member, array, allow_pickle=False)
        return
    # Wider types come first, so that each array begins at a multiple of its item size.
    ordered = sorted(arrays.items(), key=lambda named: -named[1].itemsize)
    names, header, end = {dtype: name for name, dtype in _DTYPES.items()}, {}, 0
    for name, array in ordered:
        offsets = [end, end := end + array.nbytes]
        header[name] = {"dtype": names[array.dtype], "shape": list(array.shape), "data_offsets": offsets}
    with path.open("wb") as file:
        file.write(_encode_header(header))
        file.writelines(np.ravel(array).view(np.uint8).data for _, array in ordered)


def add_metadata(path: Path, metadata: Mapping[str, str]) -> None:
    """Add texts to the metadata of a safetensors file, whose arrays stay as they are."""
    with (
        replacing(path, mode=stat.S_IMODE(path.stat().st_mode)) as copy,
        path.open("rb") as source,
        copy.open("wb") as target,
    ):
        target.write(_encode_header(_header_with(source, metadata)))
        shutil.copyfileobj(source, target, 1 << 20)


def is_within_limits(path: Path, metadata: Mapping[str, str]) -> bool:
    """Return whether texts can be read again: from the header of a safetensors file, or from beside any other file."""
    with path.open("rb") as file:
        text = _encode_header(_header_with(file, metadata) if path.suffix == SAFETENSORS else metadata)[8:].decode()
    return len(text) <= MAX_HEADER_BYTES and _count_values(text) <= MAX_JSON_VALUES


def read_safetensors(file: IO[bytes]) -> tuple[Readers, dict[str, Any]]:
    """Return the arrays and the metadata of an open safetensors file.

    Raises:
        ValueError: The file is not in that format, or exceeds a limit. Its arrays' readers raise this, too.
    """
    header = read_json(_header_text(file, MAX_HEADER_BYTES))
    start, metadata = file.tell(), header.pop(_METADATA, None) or {}
    size = file.seek(0, 2) - start
    spans = sorted(map(_span, header.values()))
    _require_room([last - first for first, last in spans], size)
    if [0, *(last for _, last in spans)] != [*(first for first, _ in spans), size]:  # The library requires this.
        raise ValueError("its arrays overlap, or leave a gap")

    def read(name: str) -> Array | None:
        match header[name]:
            case {"dtype": str(kind), "shape": [*shape], "data_offsets": [int(first), int(last)]}:
                if (dtype := _DTYPES.get("U16" if kind == "BF16" else kind)) is None:
                    return None
                is_shape = len(shape) <= _MAX_RANK and all(type(each) is int and 0 <= each < 2**63 for each in shape)
                if is_shape and last - first == prod(shape) * dtype.itemsize:
                    file.seek(start + first)
                    values = np.frombuffer(file.read(last - first), dtype)
                    if kind == "BF16":  # It is the upper half of a float32.
                        values = np.left_shift(values, 16, dtype="<u4").view("<f4")
                    return values.reshape(shape)
        raise ValueError(f"the array {name} does not fit its description")

    if not (isinstance(metadata, dict) and all(isinstance(text, str) for text in metadata.values())):
        raise ValueError("its metadata are not texts by name")
    return {name: partial(read, name) for name in header}, metadata


def read_npz(archive: zipfile.ZipFile) -> Readers:
    """Return the arrays of an open npz file, by the names that `np.load` gives them.

    Raises:
        ValueError: A name appears twice. The readers raise this for a damaged array, or one of Python objects.
    """

    def read(member: zipfile.ZipInfo) -> Array:
        with _open_stored(archive, member) as file:
            return _read_npy(file, member.filename)

    return _unique([(member.filename.removesuffix(".npy"), partial(read, member)) for member in archive.infolist()])


def open_archive(file: IO[bytes]) -> zipfile.ZipFile:
    """Open a ZIP archive for reading; raise ValueError or `BadZipFile` if it is none, or exceeds a limit."""
    if file.read(4) != b"PK\x03\x04":  # `np.load` would read what comes before the archive.
        raise ValueError("it is not a ZIP archive")
    reader = _DirectoryReader(file)
    archive = zipfile.ZipFile(reader)
    reader.is_directory_read = True
    size = file.seek(0, 2)
    _require_room([member.compress_size for member in archive.infolist()], size)
    if not all(0 <= member.header_offset < size for member in archive.infolist()):
        raise ValueError("its list of contents points outside the file")
    return archive


def open_member(archive: zipfile.ZipFile, name: str) -> IO[bytes]:
    """Open a file in a ZIP archive; raise ValueError if it is compressed, because it could then be of any size."""
    if archive.namelist().count(name) != 1:
        raise ValueError(f"it does not hold {name} exactly once")
    return _open_stored(archive, archive.getinfo(name))


def read_json(text: str) -> Any:
    """Parse JSON from an unknown source; raise ValueError if it is malformed, repeats a name or has too many values."""
    if _count_values(text) > MAX_JSON_VALUES:
        raise ValueError(f"it has more than {MAX_JSON_VALUES:,} values in JSON")
    return json.loads(text, object_pairs_hook=_unique)


class _DirectoryReader:
    """A file for `ZipFile`, which reads an archive's directory in one piece and has no limit for it."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file, self.is_directory_read = file, False
        self.seek, self.tell, self.seekable = file.seek, file.tell, file.seekable

    def read(self, size: int = -1, /) -> bytes:
        if size > MAX_DIRECTORY_BYTES and not self.is_directory_read:
            raise ValueError(f"its list of contents is longer than {MAX_DIRECTORY_BYTES:,} bytes")
        return self._file.read(size)


def _open_stored(archive: zipfile.ZipFile, member: zipfile.ZipInfo) -> IO[bytes]:
    if member.compress_type != zipfile.ZIP_STORED or member.file_size != member.compress_size:
        raise ValueError(f"it holds {member.filename} compressed")
    return archive.open(member)


def _read_npy(file: IO[bytes], name: str) -> Array:
    """Read an array as `np.save` writes it. numpy's own reader evaluates the header as Python, which can be slow."""
    start = file.read(10)
    if start[:8] == b"\x93NUMPY\x01\x00" and (
        match := _NPY_HEADER.fullmatch(file.read(int.from_bytes(start[8:], "little")))
    ):
        with suppress(TypeError, ValueError):
            shape = tuple(map(int, match[3].replace(b",", b" ").split()))
            if f"({match[3].decode()})" == str(shape):
                order: Literal["C", "F"] = "F" if match[2] == b"True" else "C"
                return np.frombuffer(file.read(), match[1].decode()).reshape(shape, order=order)
    raise ValueError(f"the array {name.removesuffix('.npy')} does not fit its description")


def _span(entry: Any) -> tuple[int, int]:
    """Return where the bytes of an entry of a safetensors header begin and end; raise ValueError if it is malformed."""
    match entry:
        case {"data_offsets": [first, last]} if type(first) is type(last) is int and first <= last:
            return first, last
    raise ValueError("an array in it does not fit its description")


def _require_room(lengths: Sequence[int], size: int) -> None:
    """Raise ValueError for too many arrays, or for arrays that share bytes, which would be read again and again."""
    if len(lengths) > MAX_ARRAYS:
        raise ValueError(f"it has more than {MAX_ARRAYS:,} arrays")
    if sum(lengths) > size:
        raise ValueError("it is cut short, or its arrays overlap")


def _encode_header(header: Mapping[str, Any]) -> bytes:
    text = json.dumps(header, separators=(",", ":")).encode()
    text += b" " * (-len(text) % 8)
    return len(text).to_bytes(8, "little") + text


def _header_with(file: IO[bytes], metadata: Mapping[str, str]) -> dict[str, Any]:
    header: dict[str, Any] = json.loads(_header_text(file, HEADER_LIMIT))
    # Transformers 4 rejects a file that has metadata but no `format`.
    return header | {_METADATA: {"format": "pt", **header.get(_METADATA, {}), **metadata}}


def _count_values(text: str) -> int:
    """Return an upper bound of the values in JSON, and in the JSON that its texts hold, without parsing it."""
    return sum(map(text.count, (",", "[", "{", "\\u00")))


def _header_text(file: IO[bytes], limit: int) -> str:
    length = int.from_bytes(file.read(8), "little")
    if length > limit or not (text := file.read(length)).startswith(b"{"):
        raise ValueError(f"it has no header of safetensors, or one of more than {limit:,} bytes")
    return text.decode()


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return pairs as a dict. A repeated name is an error, because another program might read the other entry."""
    if len(named := dict(pairs)) != len(pairs):
        raise ValueError("a name appears twice in it")
    return named
