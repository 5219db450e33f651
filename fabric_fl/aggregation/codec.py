"""Canonical encoding and decoding of blobs: the models, updates and server states that are exchanged off-chain.

The types mark the privacy boundary: an `UpdateHeader` may go on the ledger, an `UpdateBlob` never does.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from math import prod
from types import MappingProxyType
from typing import Any, TypeVar

import numpy as np

from fabric_fl.aggregation.errors import HEADER, SIZE, BlobError
from fabric_fl.aggregation.header import ITEM_SIZE, Header, decode_header, header_length
from fabric_fl.aggregation.quantisation import Int64
from fabric_fl.aggregation.tensors import Array, Layout, Tensors
from fabric_fl.aggregation.wide import Wide, WideTensors

SCHEMA = "1"
WIDE_SCHEMA = "2"
"""The schema of an update, plain or masked, that has wide values."""
_SLOT = re.compile(r"[a-z]{1,8}")
_SHIFT = re.compile(r"0|[1-9][0-9]?")
ANY_SALT = "0" * 64
"""Placeholder for the salt in the header that a validator expects, because the ledger does not record the salt."""
_SALT = re.compile(rb'"salt":"[0-9a-f]{64}"')
_BITS = re.compile(rb'"bits":"(8|16)"')
PACKED = 64
"""In an update with 8 bits, this many values share one shift: the exponent of the power of two that scales them."""
DTYPES: dict[str, np.dtype[Any]] = {
    "F32": np.dtype("<f4"),
    "F64": np.dtype("<f8"),
    "I8": np.dtype("i1"),
    "I16": np.dtype("<i2"),
    "I32": np.dtype("<i4"),
    "I64": np.dtype("<i8"),
}


@dataclass(frozen=True)
class UpdateHeader:
    """An update's public metadata: its task, round, author, base model, number of examples and fraction bits.

    Attributes:
        salt: 32 random bytes in hex, if the digest is published before the file. Without a salt, a very small update
            could be recovered from its digest by brute force. The salt is stored only in the file.
        bits: The width of the values in the file: 32, or 8 in a plain task, or 16 in a masked one.
    """

    task: str
    round: int
    participant: str
    base: str
    num_examples: int
    f: int
    salt: str | None = None
    bits: int = 32

    def metadata(self) -> dict[str, str]:
        """Return the header's fields as the strings that a safetensors file stores under `__metadata__`."""
        optional = {"salt": self.salt, "bits": None if self.bits == 32 else str(self.bits)}
        return {
            "kind": "update",
            "schema": SCHEMA,
            "task": self.task,
            "round": str(self.round),
            "participant": self.participant,
            "base": self.base,
            "num_examples": str(self.num_examples),
            "f": str(self.f),
        } | {name: value for name, value in optional.items() if value is not None}

    @classmethod
    def from_metadata(cls, metadata: Mapping[str, str]) -> UpdateHeader:
        """Parse an update's header from a safetensors file's metadata, which must be in canonical form.

        Raises:
            BlobError: A field is missing, unexpected or malformed.
        """
        try:
            header = cls(
                task=metadata["task"],
                round=int(metadata["round"]),
                participant=metadata["participant"],
                base=metadata["base"],
                num_examples=int(metadata["num_examples"]),
                f=int(metadata["f"]),
                salt=metadata.get("salt"),
                bits={None: 32, "16": 16, "8": 8}[metadata.get("bits")],
            )
        except (KeyError, ValueError) as error:
            raise BlobError(f"the update's header is incomplete: {error}", code=HEADER) from error
        if header.metadata() != dict(metadata) or not re.fullmatch("[0-9a-f]{64}", metadata.get("salt", ANY_SALT)):
            raise BlobError("the update's header is not in canonical form", code=HEADER)
        return header


@dataclass(frozen=True)
class UpdateBlob:
    """A participant's quantised update: kept in blob stores, never written to the ledger.

    Its tensors are int32 in the model's layout or, with 8 bits, as `stored_layout` describes them. The values of the
    model's wide tensors are not among them, but in the flat array `wide`.
    """

    header: UpdateHeader
    tensors: Tensors
    wide: Int64 | None = field(default=None, compare=False)

    def __post_init__(self) -> None:
        _require_stored_form(self.header, self.tensors, narrow=8)


@dataclass(frozen=True)
class MaskedBlob:
    """A member's weighted and masked update for secure aggregation; see `fabric_fl.aggregation.masking`.

    Without the rest of its group it reveals nothing about the update, so anyone may read it. `shift` is the number of
    bits by which the values are scaled down. Its tensors are int32 in the model's layout or, with 16 bits, as
    `stored_layout` describes them, and then `shift` is 0. `wide` is as in `UpdateBlob`.
    """

    header: UpdateHeader
    shift: int
    tensors: Tensors
    wide: Int64 | None = field(default=None, compare=False)

    def __post_init__(self) -> None:
        _require_stored_form(self.header, self.tensors, narrow=16)


@dataclass(frozen=True)
class MaskedUpdateBlob:
    """An int64 update of the kind `masked-update`: the secret shares of a linked analysis.

    Tasks with secure aggregation use `MaskedBlob` instead.
    """

    header: UpdateHeader
    tensors: Tensors

    def __post_init__(self) -> None:
        _require_dtype_and_finite(self.tensors, np.int64)


@dataclass(frozen=True)
class ModelBlob:
    """A model's weights, float32 and finite."""

    tensors: Tensors

    def __post_init__(self) -> None:
        _require_dtype_and_finite(self.tensors, np.float32)

    @property
    def layout(self) -> Layout:
        """The names and shapes of the model's tensors."""
        return self.tensors.layout


@dataclass(frozen=True)
class StateBlob:
    """The server optimiser's state by slot, float64 and finite: the weights `w`, and others such as the momentum."""

    slots: Mapping[str, Tensors]

    def __post_init__(self) -> None:
        ordered = {name: self.slots[name] for name in sorted(self.slots)}
        object.__setattr__(self, "slots", MappingProxyType(ordered))
        if "w" not in ordered or not all(map(_SLOT.fullmatch, ordered)):
            raise BlobError("a state has a slot w, and names of one to eight letters", code="FL-BLOB-NAMES")
        for tensors in ordered.values():
            _require_dtype_and_finite(tensors, np.float64)
            if tensors.layout != self.layout:
                raise BlobError("the state's slots are laid out differently", code="FL-BLOB-SHAPE")

    @property
    def layout(self) -> Layout:
        """The names and shapes of the model's tensors, which every array of the optimiser's state shares."""
        return self.slots["w"].layout


Blob = UpdateBlob | MaskedBlob | MaskedUpdateBlob | ModelBlob | StateBlob
_B = TypeVar("_B", UpdateBlob, MaskedBlob, MaskedUpdateBlob, ModelBlob, StateBlob)


def model_header(layout: Layout) -> Header:
    """Return the canonical safetensors header of a float32 model with these tensor names and shapes."""
    return Header("F32", tuple(zip(layout.names, layout.shapes, strict=True)), {"kind": "model", "schema": SCHEMA})


def state_header(layout: Layout, slots: tuple[str, ...]) -> Header:
    """Return the safetensors header of a server optimiser's state.

    The slots, such as weights and momentum, are in name order. Each has the model's tensor names and shapes.
    """
    entries = (
        (f"{slot}/{name}", shape)
        for slot in sorted(slots)
        for name, shape in zip(layout.names, layout.shapes, strict=True)
    )
    return Header("F64", tuple(entries), {"kind": "state", "schema": SCHEMA})


def stored_layout(layout: Layout, bits: int) -> Layout:
    """Return the names and shapes of the tensors in the file of an update to a model with this layout.

    A stored value is multiplied by 2^shift when it is read. With 8 bits, the file has one int8 tensor, in which each
    row is a shift followed by 64 values. With 16 bits, it has two int16 tensors: one shift for each of the model's
    tensors, and all values. With 32 bits, it has the model's layout.
    """
    return layout if bits == 32 else _narrow_layout(bits, len(layout.names), layout.size)


def _narrow_layout(bits: int, tensors: int, size: int) -> Layout:
    """Return the `stored_layout` with 8 or 16 bits, for a model with so many tensors and elements."""
    if bits == 8:
        return Layout(("000:blocks",), ((-(-size // PACKED), 1 + PACKED),))
    return Layout(("000:shifts", "001:values"), ((tensors,), (size,)))


def update_header(header: UpdateHeader, layout: Layout, wide: Wide = None) -> Header:
    """Return the canonical file header of an update with this metadata, to a model with this layout."""
    tensors = WideTensors(wide, layout)
    return _stored_header(header, stored_layout(tensors.others, header.bits), tensors.size)


def _stored_header(header: UpdateHeader, stored: Layout, wide: int, shift: int | None = None) -> Header:
    """Return the file header of an update with these tensors and so many wide values. A masked one has a `shift`."""
    metadata = header.metadata() | ({} if shift is None else {"kind": "masked", "shift": str(shift)})
    metadata |= {"schema": WIDE_SCHEMA} if wide else {}
    return Header(f"I{header.bits}", tuple(zip(stored.names, stored.shapes, strict=True)), metadata, wide)


def bits_in_header(encoded: bytes) -> int:
    """Return the width of the values that a valid update's encoded header states, without parsing all of it."""
    return int(found[1]) if (found := _BITS.search(encoded)) else 32


def with_any_salt(encoded: bytes) -> bytes:
    """Return an update file's header with its random salt replaced by the fixed placeholder `ANY_SALT`.

    A validator can then compare it with the header that it expects, without knowing the salt. The header is not parsed,
    and only a well-formed salt is replaced.
    """
    return _SALT.sub(f'"salt":"{ANY_SALT}"'.encode(), encoded, count=1)


def masked_header(header: UpdateHeader, shift: int, layout: Layout, wide: Wide = None) -> Header:
    """Return the canonical safetensors header of an update that is masked for secure aggregation.

    `shift` is the number of bits by which its values were scaled down, and `layout` is that of the model.
    """
    tensors = WideTensors(wide, layout)
    return _stored_header(header, stored_layout(tensors.others, header.bits), tensors.size, shift)


def masked_update_header(header: UpdateHeader, layout: Layout) -> Header:
    """Return the canonical safetensors header of an update that holds int64 secret shares (a `MaskedUpdateBlob`)."""
    metadata = header.metadata() | {"kind": "masked-update"}
    return Header("I64", tuple(zip(layout.names, layout.shapes, strict=True)), metadata)


def update_size(header: UpdateHeader, layout: Layout) -> int:
    """Return the exact size in bytes of an update with this header and layout. Any other size is invalid."""
    return update_header(header, layout).file_size


def model_size(layout: Layout) -> int:
    """Return the size in bytes of a model blob with this layout."""
    return model_header(layout).file_size


def chunks(blob: Blob) -> Iterator[bytes | memoryview]:
    """Yield the blob's canonical bytes without copying: the header, then one tensor at a time."""
    wide = None
    if isinstance(blob, StateBlob):
        header = state_header(blob.layout, tuple(blob.slots))
        arrays = [array for tensors in blob.slots.values() for array in tensors.arrays()]
    elif isinstance(blob, ModelBlob):
        header, arrays = model_header(blob.tensors.layout), blob.tensors.arrays()
    elif isinstance(blob, MaskedUpdateBlob):
        header, arrays = masked_update_header(blob.header, blob.tensors.layout), blob.tensors.arrays()
    else:
        wide, shift = blob.wide, blob.shift if isinstance(blob, MaskedBlob) else None
        header = _stored_header(blob.header, blob.tensors.layout, 0 if wide is None else wide.size, shift)
        arrays = blob.tensors.arrays()
    yield header.encode()
    if wide is not None:
        yield wide.astype(DTYPES["I64"], copy=False).view(np.uint8).data
    for array in arrays:
        yield array.astype(DTYPES[header.dtype], copy=False).reshape(-1).view(np.uint8).data


def encode(blob: Blob) -> bytes:
    """Serialise a model, update or optimiser state to its canonical safetensors bytes."""
    return b"".join(chunks(blob))


def digest(data: bytes) -> str:
    """Return the SHA-256 of `data` in hex, as `sha256sum` prints it."""
    return hashlib.sha256(data).hexdigest()


def decode(data: bytes | memoryview) -> Blob:
    """Read a blob without copying its tensors.

    Raises:
        BlobError: The bytes are not a canonical encoding, as `encode` produces it.
    """
    length = header_length(bytes(data[:8]), len(data))
    header = decode_header(bytes(data[8 : 8 + length]))
    if 8 + length + header.data_size != len(data):
        raise BlobError(f"{len(data)} bytes, where header and tensors need {8 + length + header.data_size}", code=SIZE)
    wide = np.frombuffer(data, DTYPES["I64"], header.wide, 8 + length) if header.wide else None
    parts, start = {}, 8 + length + 8 * header.wide
    for name, shape in header.entries:
        count = prod(shape)
        parts[name] = np.frombuffer(data, DTYPES[header.dtype], count, start).reshape(shape)
        start += count * ITEM_SIZE[header.dtype]
    return _build_blob(header, parts, wide)


def decode_model(data: bytes | memoryview) -> ModelBlob:
    """Decode a model's weights from safetensors bytes. Raise BlobError if they are not a canonical model."""
    return _require_blob_type(decode(data), ModelBlob)


def decode_state(data: bytes | memoryview) -> StateBlob:
    """Decode a server optimiser's state from safetensors bytes. Raise BlobError if they are not a canonical state."""
    return _require_blob_type(decode(data), StateBlob)


def decode_update(data: bytes | memoryview) -> UpdateBlob:
    """Decode an unmasked update from safetensors bytes. Raise BlobError if they are not a canonical update."""
    return _require_blob_type(decode(data), UpdateBlob)


def decode_masked(data: bytes | memoryview) -> MaskedBlob:
    """Decode a masked update of secure aggregation from safetensors bytes, or raise BlobError."""
    return _require_blob_type(decode(data), MaskedBlob)


def decode_masked_update(data: bytes | memoryview) -> MaskedUpdateBlob:
    """Decode the int64 secret shares of a linked analysis from safetensors bytes, or raise BlobError."""
    return _require_blob_type(decode(data), MaskedUpdateBlob)


def read_layout(header: Header) -> tuple[Layout, tuple[str, ...]]:
    """Return the tensor names and shapes that a file header describes, and the names of its optimiser slots.

    Only a server optimiser's state has slots, such as weights and momentum.

    Raises:
        BlobError: The blob's kind is unknown or does not match its tensors.
    """
    kind = header.metadata.get("kind")
    if kind == "state":
        slots = tuple(dict.fromkeys(name.partition("/")[0] for name, _ in header.entries))
        first = [(name.partition("/")[2], shape) for name, shape in header.entries[: len(header.entries) // len(slots)]]
        layout = Layout(tuple(name for name, _ in first), tuple(shape for _, shape in first))
        expected = state_header(layout, slots)
    else:
        slots = ()
        layout = Layout(tuple(name for name, _ in header.entries), tuple(shape for _, shape in header.entries))
        if kind == "model":
            expected = model_header(layout)
        elif kind == "update":
            expected = _stored_header(_parse_update_metadata(header), layout, header.wide)
        elif kind == "masked":
            facts, shift = _parse_masked_metadata(header)
            expected = _stored_header(facts, layout, header.wide, shift)
        elif kind == "masked-update":
            expected = masked_update_header(_parse_update_metadata(header), layout)
        else:
            raise BlobError(f"a blob of the kind {str(kind)[:40]!r} is unknown here", code=HEADER)
    if header.dtype != expected.dtype:
        raise BlobError(f"a blob of the kind {kind} does not hold {header.dtype}", code="FL-BLOB-DTYPE")
    if header != expected:
        raise BlobError(f"this is not the header of a blob of the kind {kind}", code=HEADER)
    return layout, slots


def _build_blob(header: Header, parts: dict[str, Array], wide: Int64 | None) -> Blob:
    """Wrap decoded arrays in the blob class (model, state or update) that the header's `kind` names."""
    layout, slots = read_layout(header)
    if slots:
        return StateBlob(
            {slot: Tensors({name: parts[f"{slot}/{name}"] for name in layout.names}) for slot in slots},
        )
    if header.metadata["kind"] == "model":
        return ModelBlob(Tensors(parts))
    if header.metadata["kind"] == "masked":
        return MaskedBlob(*_parse_masked_metadata(header), Tensors(parts), wide)
    if header.metadata["kind"] == "masked-update":
        return MaskedUpdateBlob(_parse_update_metadata(header), Tensors(parts))
    return UpdateBlob(_parse_update_metadata(header), Tensors(parts), wide)


def _parse_masked_metadata(header: Header) -> tuple[UpdateHeader, int]:
    """Return the `UpdateHeader` in a masked update's file header, and the bits by which its values are scaled down."""
    metadata = dict(header.metadata)
    shift = metadata.pop("shift", "")
    if not _SHIFT.fullmatch(shift):
        raise BlobError("a masked update states its shift, 0 to 99", code=HEADER)
    return _parse_update_metadata(replace(header, metadata=metadata)), int(shift)


def _parse_update_metadata(header: Header) -> UpdateHeader:
    """Return the facts in the file header of any update. `read_layout` checks its kind and its schema."""
    return UpdateHeader.from_metadata({**header.metadata, "kind": "update", "schema": SCHEMA})


def _require_blob_type(blob: Blob, kind: type[_B]) -> _B:
    if not isinstance(blob, kind):
        raise BlobError(f"a {type(blob).__name__}, where a {kind.__name__} is needed", code=HEADER)
    return blob


def _require_stored_form(header: UpdateHeader, tensors: Tensors, narrow: int) -> None:
    """Raise BlobError unless an update has 32 bits, or `narrow` bits and tensors that `stored_layout` could give."""
    if header.bits not in (32, narrow):
        raise BlobError(f"this kind of update has 32 or {narrow} bits, not {header.bits}", code=HEADER)
    _require_dtype_and_finite(tensors, DTYPES[f"I{header.bits}"].type)
    first, last = prod(tensors.shapes[0]), prod(tensors.shapes[-1])
    size = last // (1 + PACKED) * PACKED if narrow == 8 else last
    if header.bits == narrow and tensors.layout != _narrow_layout(narrow, first, size):
        raise BlobError(f"these are not the tensors of an update with {narrow} bits", code="FL-BLOB-SHAPE")


def _require_dtype_and_finite(tensors: Tensors, dtype: type[np.generic]) -> None:
    if tensors.dtype != np.dtype(dtype):
        raise BlobError(f"tensors of {tensors.dtype}, where {np.dtype(dtype)} is needed", code="FL-BLOB-DTYPE")
    if np.issubdtype(dtype, np.floating):
        for name, array in tensors.items():
            if not np.isfinite(array).all():
                raise BlobError(f"{name} holds NaN or infinity", code="FL-BLOB-NOT-FINITE")
