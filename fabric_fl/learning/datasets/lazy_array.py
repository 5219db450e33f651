"""Read arrays that are larger than memory in chunks, such as HDF5 and Zarr data sets."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np

from fabric_fl.data import TableError
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError

MAX_CHUNK_ROWS = 8192
"""Maximum number of examples in one chunk."""
_CHUNK_BYTES = 1 << 28  # A chunk has fewer rows if they would take more than this as float64.
_READ_BYTES = 1 << 22


class LazyRows:
    """A lazy view of rows of an array in a numpy, HDF5 or Zarr file.

    Args:
        source: An object with `shape` and `dtype` that returns rows for a slice or an ascending array of indices.
        places: Ascending indices of the rows in this view; None for all rows.

    Attributes:
        shape: Shape of the view.
        dtype: The numpy type of its elements.
    """

    def __init__(self, source: Any, places: np.ndarray[Any, Any] | None = None) -> None:
        self._source, self._places = source, places
        count = source.shape[0] if places is None else len(places)
        self.shape: tuple[int, ...] = (int(count), *map(int, source.shape[1:]))
        self.dtype = np.dtype(source.dtype)

    @property
    def ndim(self) -> int:
        """The number of axes, as for a numpy array."""
        return len(self.shape)

    def __len__(self) -> int:
        return self.shape[0]

    def __getitem__(self, chosen: Any) -> Array:
        """Return these rows, in memory.

        Raises:
            DataError: The rows cannot be read, or their file has changed.
        """
        try:
            if isinstance(chosen, slice) and self._places is None:
                return np.asarray(self._source[chosen])
            places = _as_indices(chosen) if self._places is None else self._places[chosen]
            if places.ndim == 0:
                return np.asarray(self._source[int(places) : int(places) + 1])[0]  # type: ignore[no-any-return]
            if not len(places):
                return np.empty((0, *self.shape[1:]), self.dtype)
            ascending, back = np.unique(places, return_inverse=True)  # HDF5 needs ascending indices without repeats.
            rows = np.asarray(self._source[ascending])
            return rows if np.array_equal(ascending, places) else np.asarray(rows[back])
        except TableError as error:
            raise DataError(error.message, code=error.code, remedy=error.remedy) from error
        except OSError as error:
            raise DataError(f"the data cannot be read: {error}", code="FL-DATA-FILE") from error

    def __array__(self, dtype: Any = None) -> Array:
        rows = self[:]
        return rows if dtype is None else rows.astype(dtype)

    def take(self, places: np.ndarray[Any, Any]) -> LazyRows:
        """Return a view of the rows with these indices, without reading them."""
        return LazyRows(self._source, places if self._places is None else self._places[places])


def _as_indices(chosen: Any) -> np.ndarray[Any, Any]:
    """Convert a boolean mask to the indices of its true entries; return indices as an array unchanged."""
    places = np.asarray(chosen)
    return np.flatnonzero(places) if places.dtype == np.bool_ else places


def is_lazy_array(values: Any) -> bool:
    """Return whether `values` is an array that is read on demand, such as an HDF5 or Zarr data set."""
    return (
        isinstance(getattr(values, "dtype", None), np.dtype)
        and isinstance(getattr(values, "shape", None), tuple)
        and len(values.shape) > 0
        and hasattr(values, "__getitem__")
        and not isinstance(values, np.ndarray | np.generic)
        and not hasattr(values, "iloc")  # pandas indexes rows by label, not by position
        and not hasattr(values, "__array_interface__")  # in memory
        and not hasattr(values, "__dlpack__")
    )


def rows_per_chunk(values: Array | LazyRows, most: int = _CHUNK_BYTES) -> int:
    """Return how many rows of an array to process at once, so that a chunk stays within a memory limit.

    The number depends only on the shape, so it is the same for arrays in memory and on disk.

    Args:
        values: The array.
        most: Maximum size of a chunk in bytes, as float64.
    """
    row = 8 * int(np.prod(values.shape[1:], dtype=np.int64))
    return max(1, min(MAX_CHUNK_ROWS, most // max(1, row)))


def read_size(values: Array | LazyRows) -> int:
    """Return how many rows of an array to load per read during training. This affects only speed and memory use."""
    return rows_per_chunk(values, _READ_BYTES)


def chunks_of(values: Array | LazyRows) -> Iterator[Array]:
    """Yield an array's rows in order, in chunks that fit into memory."""
    size = rows_per_chunk(values)
    return (values[start : start + size] for start in range(0, len(values), size))
