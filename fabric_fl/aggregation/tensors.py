"""`Tensors`, an immutable ordered collection of a model's named arrays, and `Layout`, their names and shapes."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import accumulate
from math import prod
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.errors import BlobError
from fabric_fl.aggregation.header import MAX_RANK

Array = npt.NDArray[Any]

MAX_TENSORS = 100_000
MAX_ELEMENTS = 1 << 40

_NAME = re.compile(r"([0-9]{3,5}):[A-Za-z0-9_.>/-]{1,200}")
_IN_ORDER = "Let Tensors.in_order([(name, array), …]) number the names, in the model's order."
_UNNAMEABLE = re.compile(r"[^A-Za-z0-9_.>/-]")


def numbered(names: Iterable[str]) -> tuple[str, ...]:
    """Prefix each name with its position, so that sorted order is model order: `000:dense/kernel`."""
    plain = [storable_name(name) for name in names]
    width = _index_digits(len(plain))
    return tuple(f"{index:0{width}d}:{name}" for index, name in enumerate(plain))


def storable_name(name: str) -> str:
    """Return a library's name for an array in the characters and the length that a blob allows."""
    return _UNNAMEABLE.sub("_", name.removesuffix(":0"))[:200] or "_"


def without_index(name: str) -> str:
    """Return a tensor's name without its position prefix: `dense/kernel` for `000:dense/kernel`."""
    return name.partition(":")[2]


def plain_names(names: Sequence[str]) -> list[str]:
    """Return a model's tensor names as files have them: without their position prefix, unless two would be equal."""
    plain = [without_index(name) for name in names]
    return plain if len(set(plain)) == len(plain) else list(names)


def is_variance(name: str) -> bool:
    """Return whether a tensor is a running variance. If rounding has made one negative, models load it as 0."""
    return name.endswith(("running_var", "moving_variance"))


def loadable_arrays(weights: Tensors) -> list[Array]:
    """Return a model's arrays, with any running variance that rounding has made negative set to 0."""
    return [np.maximum(array, np.float32(0)) if is_variance(name) else array for name, array in weights.items()]


def _index_digits(count: int) -> int:
    """Return the number of digits, at least three, in the position prefix of the names of `count` tensors."""
    return max(3, len(str(count - 1)))


@dataclass(frozen=True)
class Layout:
    """Names and shapes of a model's tensors, in model order."""

    names: tuple[str, ...]
    shapes: tuple[tuple[int, ...], ...]

    def __post_init__(self) -> None:
        if not 1 <= len(self.names) <= MAX_TENSORS or len(self.names) != len(self.shapes):
            raise BlobError(f"a model has 1 to {MAX_TENSORS} tensors, not {len(self.names)}", code="FL-BLOB-NAMES")
        width = _index_digits(len(self.names))
        for index, name in enumerate(self.names):
            match = _NAME.fullmatch(name)
            if match is None or match[1] != f"{index:0{width}d}":
                raise BlobError(f"tensor {index} is named {name[:80]!r}, not {index:0{width}d}:…", code="FL-BLOB-NAMES")
        for name, shape in zip(self.names, self.shapes, strict=True):
            if len(shape) > MAX_RANK or not all(
                type(length) is int and 0 <= length <= MAX_ELEMENTS for length in shape
            ):
                raise BlobError(f"tensor {name} has no shape that a model can have", code="FL-BLOB-SHAPE")
        if self.size > MAX_ELEMENTS:
            raise BlobError(f"{self.size} elements are too many for a model", code="FL-BLOB-SHAPE")

    @cached_property
    def size(self) -> int:
        """Number of elements of all tensors together."""
        return sum(prod(shape) for shape in self.shapes)

    @cached_property
    def offsets(self) -> tuple[int, ...]:
        """The position of each tensor's first element in flat order, followed by `size`."""
        return (0, *accumulate(map(prod, self.shapes)))

    def split(self, flat: Array) -> Tensors:
        """Cut a flat array into tensors with this layout's names and shapes, without copying."""
        parts, start = {}, 0
        for name, shape in zip(self.names, self.shapes, strict=True):
            stop = start + prod(shape)
            parts[name] = flat[start:stop].reshape(shape)
            start = stop
        return Tensors(parts)


class Tensors(Mapping[str, Array]):
    """A read-only mapping of names to arrays of one dtype, in model order."""

    def __init__(self, arrays: Mapping[str, Array]) -> None:
        kept = {}
        for name in sorted(arrays):
            view = np.asarray(arrays[name], order="C").view()
            view.flags.writeable = False
            kept[name] = view
        self._arrays = kept
        try:
            self.layout = Layout(tuple(kept), tuple(array.shape for array in kept.values()))
        except BlobError as error:  # no blob was fetched here, so the default remedy does not apply
            raise BlobError(error.message, code=error.code, remedy=_IN_ORDER) from None
        kinds = {array.dtype for array in kept.values()}
        if len(kinds) > 1:
            kinds_of = ", ".join(sorted(map(str, kinds)))
            remedy = "Convert all arrays to one type, such as float32: array.astype(np.float32)."
            raise BlobError(f"tensors of several types: {kinds_of}", code="FL-BLOB-DTYPE", remedy=remedy)
        self.dtype: np.dtype[Any] = kinds.pop()

    @classmethod
    def in_order(cls, named: Iterable[tuple[str, Array]]) -> Tensors:
        """Build `Tensors` from (name, array) pairs, prefixing each name with its position, as in `000:dense/kernel`."""
        pairs = list(named)
        return cls(dict(zip(numbered(name for name, _ in pairs), (array for _, array in pairs), strict=True)))

    def __getitem__(self, name: str) -> Array:
        return self._arrays[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._arrays)

    def __len__(self) -> int:
        return len(self._arrays)

    def __repr__(self) -> str:
        return f"Tensors({len(self)} of {self.dtype}, {self.size} elements)"

    def __eq__(self, other: object) -> bool:
        """Whether names, types, shapes and bytes are the same: -0.0 differs from 0.0, NaN equals itself."""
        if not isinstance(other, Tensors):
            return NotImplemented
        return (
            self.layout == other.layout
            and self.dtype == other.dtype
            and all(self[name].tobytes() == other[name].tobytes() for name in self)
        )

    __hash__ = None  # type: ignore[assignment]  # arrays have no cheap hash; use the blob's digest

    @property
    def names(self) -> tuple[str, ...]:
        """The tensors' names, in model order."""
        return self.layout.names

    @property
    def shapes(self) -> tuple[tuple[int, ...], ...]:
        """The tensors' shapes, in model order."""
        return self.layout.shapes

    @property
    def size(self) -> int:
        """The number of elements of all tensors together."""
        return self.layout.size

    @property
    def nbytes(self) -> int:
        """The size of all tensors' data in bytes."""
        return self.layout.size * self.dtype.itemsize

    def arrays(self) -> list[Array]:
        """Return the arrays without their names, in model order."""
        return list(self._arrays.values())

    def flat(self) -> Array:
        """Return all elements in one new array, `[size]`."""
        return np.concatenate([array.reshape(-1) for array in self._arrays.values()])

    def astype(self, dtype: npt.DTypeLike) -> Tensors:
        """Return a copy with every tensor converted to `dtype`."""
        return Tensors({name: array.astype(dtype) for name, array in self._arrays.items()})
