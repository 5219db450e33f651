"""The reader of an update's values, which turns the bytes after a file's header into integers in flat order.

Only this module knows how many bytes a value has, so sums, robust rules and scores work with all widths. Values
with 8 or 16 bits come with a "shift": they stand for the stored number times 2^shift.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.codec import PACKED, bits_in_header
from fabric_fl.aggregation.errors import SIZE, BlobError
from fabric_fl.aggregation.files import open_blob, read_into
from fabric_fl.aggregation.header import header_length
from fabric_fl.aggregation.inputs import UpdateInput
from fabric_fl.aggregation.quantisation import Int32, Quantised
from fabric_fl.aggregation.wide import WideTensors

MAX_PACKED_SHIFT = 24
"""The largest shift of a block with 8 bits, at which its values still fit int32."""


class ValueReader:
    """Read one update's values from first to last, in slices that are wide either wholly or not at all.

    Args:
        fill: Fills a buffer with the file's next bytes, beginning after its header.
        bits: The width of the update's values: 8, 16 or 32.
        wide: The model's wide tensors.

    Attributes:
        shifts: With 16 bits, the shift of each tensor, which applies to the sum of the masking group; otherwise None.
    """

    def __init__(self, fill: Callable[[memoryview], None], bits: int, wide: WideTensors) -> None:
        self._fill = fill
        self._bits = bits
        self._rest: Int32 = np.empty(0, np.int32)  # unread values of the last 8-bit block
        # The file has the wide values first, so they are held until their turn, unless it has no others.
        self._wide = np.zeros(wide.size if wide.others.size or bits == 16 else 0, "<i8")
        if self._wide.size:
            fill(self._wide.view(np.uint8).data)
        self.shifts = self._next_int16(len(wide.layout.names)) if bits == 16 else None

    def read(self, values: Quantised) -> None:
        """Fill the contiguous array `values` with the update's next values. It is int64 if these are wide."""
        if values.dtype == np.int64 and self._wide.size:
            values[:], self._wide = self._wide[: values.size], self._wide[values.size :]
        elif values.dtype == np.int64 or self._bits == 32:
            self._fill(values.view(np.uint8).data)
        elif self._bits == 16:
            values[:] = self._next_int16(values.size)
        else:
            self._read_blocks(values)

    def _next_int16(self, count: int) -> npt.NDArray[np.int16]:
        numbers = np.zeros(count, "<i2")
        self._fill(numbers.view(np.uint8).data)
        return numbers

    def _read_blocks(self, values: Quantised) -> None:
        """Fill `values` from blocks with 8 bits. A slice can begin and end within a block."""
        known, self._rest = self._rest[: values.size], self._rest[values.size :]
        values[: known.size] = known
        if missing := values.size - known.size:
            data = np.zeros(-(-missing // PACKED) * (1 + PACKED), np.int8)
            self._fill(data.view(np.uint8).data)
            unpacked = unpack(data.reshape(-1, 1 + PACKED))
            values[known.size :], self._rest = unpacked[:missing], unpacked[missing:].copy()


def unpack(blocks: npt.NDArray[np.int8]) -> Int32:
    """Return the flat quantised values of blocks with 8 bits, `[blocks, 65]`, each of which begins with its shift.

    A block with an invalid shift gives -2^31, which exceeds every task's limit, so the update is rejected.
    """
    shifts = blocks[:, :1].view(np.uint8)
    q: Int32 = np.left_shift(blocks[:, 1:], np.minimum(shifts, MAX_PACKED_SHIFT), dtype=np.int32)
    q[shifts[:, 0] > MAX_PACKED_SHIFT] = np.iinfo(np.int32).min
    return q.reshape(-1)


@contextmanager
def open_values(update: UpdateInput, wide: WideTensors) -> Iterator[ValueReader]:
    """Open the values of an update whose digest and header have been verified.

    Raises:
        BlobError: The file is missing, or ends too early.
    """
    if update.path is None:
        raise BlobError(f"the update of {update.participant} is not here", code="FL-BLOB-UNREADABLE")
    with open_blob(update.path, update.size) as file:

        def fill(buffer: memoryview) -> None:
            if not read_into(file, buffer):
                raise BlobError("an update ends too early", code=SIZE)

        yield ValueReader(fill, bits_in_header(file.read(header_length(file.read(8), update.size))), wide)
