"""Write and read files of named arrays, safetensors and npz, with only numpy. Reading runs no code from the file.

References:
    https://huggingface.co/docs/safetensors (format)
"""

from __future__ import annotations

import json
import shutil
import zipfile
from collections.abc import Callable, Mapping
from functools import partial
from math import prod
from pathlib import Path
from typing import IO, Any

import numpy as np

from fabric_fl.aggregation.header import HEADER_LIMIT
from fabric_fl.aggregation.tensors import Array

SAFETENSORS, NPZ = ".safetensors", ".npz"

Readers = dict[str, Callable[[], Array | None]]
"""By name, a function that reads an array of a file. It returns None for a type that numpy lacks, such as bfloat16."""

_METADATA = "__metadata__"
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
    copy = path.with_name(f".{path.name}.part")
    try:
        with path.open("rb") as source, copy.open("wb") as target:
            header = _read_header(source)
            # Transformers 4 rejects a file that has metadata but no `format`.
            header[_METADATA] = {"format": "pt", **header.get(_METADATA, {}), **metadata}
            target.write(_encode_header(header))
            shutil.copyfileobj(source, target, 1 << 20)
        copy.replace(path)
    finally:
        copy.unlink(missing_ok=True)


def read_safetensors(file: IO[bytes]) -> tuple[Readers, dict[str, Any]]:
    """Return the arrays and the metadata of an open safetensors file.

    Raises:
        ValueError: The file is not in that format. Its arrays' readers raise this, too.
    """
    header = _read_header(file)
    start, metadata = file.tell(), header.pop(_METADATA, None) or {}
    size = file.seek(0, 2) - start

    def read(name: str) -> Array | None:
        match header[name]:
            case {"dtype": str(kind), "shape": [*shape], "data_offsets": [int(first), int(last)]}:
                if kind not in _DTYPES:
                    return None
                is_shape = all(type(length) is int and length >= 0 for length in shape)
                if is_shape and 0 <= first <= last <= size and last - first == prod(shape) * _DTYPES[kind].itemsize:
                    file.seek(start + first)
                    return np.frombuffer(file.read(last - first), _DTYPES[kind]).reshape(shape)
        raise ValueError(f"the array {name} does not fit its description")

    if not isinstance(metadata, dict):
        raise ValueError("its metadata are not a JSON object")  # noqa: TRY004 - The file is wrong, not the caller.
    return {name: partial(read, name) for name in header}, metadata


def read_npz(archive: zipfile.ZipFile) -> Readers:
    """Return the arrays of an open npz file, by the names that `np.load` gives them.

    Raises:
        ValueError: A name appears twice. The readers raise this for a damaged array, or one of Python objects.
    """

    def read(member: zipfile.ZipInfo) -> Array:
        with open_member(archive, member.filename) as file:
            array: Array = np.lib.format.read_array(file, allow_pickle=False)  # type: ignore[no-untyped-call, unused-ignore]
            return array

    return _unique([(member.filename.removesuffix(".npy"), partial(read, member)) for member in archive.infolist()])


def open_member(archive: zipfile.ZipFile, name: str) -> IO[bytes]:
    """Open a file in a ZIP archive; raise ValueError if it is compressed, because it could then be of any size."""
    if archive.namelist().count(name) != 1 or archive.getinfo(name).compress_type != zipfile.ZIP_STORED:
        raise ValueError(f"it does not hold {name} once and uncompressed")
    return archive.open(name)


def _encode_header(header: Mapping[str, Any]) -> bytes:
    text = json.dumps(header, separators=(",", ":")).encode()
    text += b" " * (-len(text) % 8)
    return len(text).to_bytes(8, "little") + text


def _read_header(file: IO[bytes]) -> dict[str, Any]:
    length = int.from_bytes(file.read(8), "little")
    if length > HEADER_LIMIT or not (text := file.read(length)).startswith(b"{"):
        raise ValueError("it has no header of safetensors")
    header: dict[str, Any] = json.loads(text, object_pairs_hook=_unique)
    return header


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return pairs as a dict. A repeated name is an error, because another program might read the other entry."""
    if len(named := dict(pairs)) != len(pairs):
        raise ValueError("a name appears twice in it")
    return named
