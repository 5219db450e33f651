"""The reader of an update's values, which turns the bytes after a file's header into int32 in flat order."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import numpy as np

from fabric_fl.aggregation.errors import SIZE, BlobError
from fabric_fl.aggregation.files import open_blob, read_into
from fabric_fl.aggregation.header import header_length
from fabric_fl.aggregation.inputs import UpdateInput
from fabric_fl.aggregation.quantisation import Int32


class ValueReader:
    """Read one update's values from first to last, in slices of any length.

    Args:
        fill: Fills a buffer with the file's next bytes, beginning after its header.
    """

    def __init__(self, fill: Callable[[memoryview], None]) -> None:
        self._fill = fill

    def read(self, values: Int32) -> None:
        """Fill the contiguous array `values` with the update's next values."""
        self._fill(values.view(np.uint8).data)


@contextmanager
def open_values(update: UpdateInput) -> Iterator[ValueReader]:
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

        file.read(header_length(file.read(8), update.size))
        yield ValueReader(fill)
