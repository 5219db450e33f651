"""Load a device's local examples from an .npz file, or from a table that is read with the task's schema."""

from __future__ import annotations

import logging
import os
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt

from fl_device.errors import DeviceError
from fl_device.npz import read_arrays
from fl_device.table import MAX_SKIPPED_SHARE, Table

logger = logging.getLogger(__name__)

Examples = tuple[npt.NDArray[Any], npt.NDArray[Any]]


COUNTS = "counts"
"""The kind of task that collects the initial counts before training."""


class OwnData:
    """A machine's data file, which is read again whenever it has changed.

    Args:
        path: An .npz file with x and y, or a table in a text file.
        decimal: A table's decimal mark: "point", "comma", or None to detect it.
        encoding: Python's name of a table's encoding; None to detect it.
    """

    def __init__(self, path: Path, decimal: str | None = None, encoding: str | None = None) -> None:
        self._path = path
        self._decimal = decimal
        self._encoding = encoding
        self._note: str | None = None
        self._state: tuple[Any, ...] = ()
        self._table: Table | None = None
        self._examples: Examples | None = None
        self._has_existed = os.path.lexists(path)
        self._fitting: list[Any] = []  # the columns with which the file was last read, if it was

    def can_recover(self, error: DeviceError) -> bool:
        """Return whether an error may pass as the machine writes on, as after its file was rotated."""
        if error.code == "FL-DATA-EMPTY" or (self._has_existed and isinstance(error.__cause__, FileNotFoundError)):
            return True
        has_fitted = bool(self._state) and self._state[-1] in self._fitting
        return has_fitted and error.code in ("FL-DATA-FILE", "FL-DATA-HEADER", "FL-DATA-INVALID", "FL-DATA-NOT-FINITE")

    def count(self, task: dict[str, Any] | None) -> int:
        """Return the number of examples in the device's data file.

        A CSV table can be read only with a task's column descriptions, so its count is 0 if `task` is None.

        Raises:
            DeviceError: The data file cannot be read, or does not fit the task.
        """
        if task is None and self._path.suffix != ".npz":
            return 0
        return len(self.table(task)) if task and task["kind"] == COUNTS else len(self.examples(task)[0])

    def table(self, task: dict[str, Any]) -> Table:
        """Return the device's CSV table, parsed with the task's column descriptions.

        Raises:
            DeviceError: The data file cannot be read, or does not fit the task.
        """
        columns = task.get("columns")
        if self._path.suffix == ".npz" or columns is None:
            what = "reads tables" if columns else "does not say what the columns of a table mean"
            needed = "a table in a text file (CSV)" if columns else "an .npz file with the arrays x and y"
            raise DeviceError("FL-DATA-TYPE", f"this task {what}", f"Name {needed}.")
        if self._has_changed(columns) or self._table is None:
            self._table = self._examples = None  # The old records must not outlast an error.
            self._table = Table(self._path, columns, self._decimal, self._encoding)
            self._fitting = [columns]
            if self._table.note != self._note:
                self._note = self._table.note
                if self._note is not None:
                    logger.warning("%s", self._note)
        return self._table

    def examples(self, task: dict[str, Any] | None) -> Examples:
        """Return the device's features `[n, …]` and labels, checked against the task if one is given.

        Raises:
            DeviceError: The data file cannot be read, or does not fit the task.
        """
        if self._path.suffix == ".npz":
            if self._has_changed(None) or self._examples is None:
                self._examples = None
                self._examples = _load_arrays(self._path)
                self._fitting = [None]
        elif task is not None:
            table = self.table(task)
            self._examples = self._examples or table.examples()
        assert self._examples is not None
        if task is not None:
            _check_fits_task(*self._examples, task)
        return self._examples

    def _has_changed(self, columns: Any) -> bool:
        try:
            status = self._path.stat()
        except OSError as error:
            raise DeviceError("FL-DATA-FILE", f"{self._path} cannot be read: {error.strerror}") from error
        before, self._state = self._state, (status.st_ino, status.st_mtime_ns, status.st_size, columns)
        return before != self._state


def _load_arrays(path: Path) -> Examples:
    """Load features `x` and labels `y` from an .npz file, without the examples that are not finite."""
    x, y = read_arrays(path, lambda message: DeviceError("FL-DATA-FILE", message))
    for name, values in (("x", x), ("y", y)):
        if values.ndim == 0 or values.dtype.kind not in "fiub":
            raise DeviceError("FL-DATA-TYPE", f"{name} holds {values.dtype} values, not an array of numbers")
    if len(x) != len(y):
        raise DeviceError("FL-DATA-SHAPE", f"there are {len(x)} examples in x and {len(y)} in y")
    if not len(x):
        raise DeviceError("FL-DATA-EMPTY", "there are no examples")
    in_x, in_y = (~np.isfinite(values).all(axis=tuple(range(1, values.ndim))) for values in (x, y))
    if not (skipped := in_x | in_y).any():
        return x, y
    if skipped.mean() > MAX_SKIPPED_SHARE:
        raise DeviceError("FL-DATA-NOT-FINITE", f"{'x' if in_x.any() else 'y'} holds NaN or infinity")
    logger.warning("examples skipped for NaN or infinity: %d (the first at index %d)", skipped.sum(), skipped.argmax())
    return x[~skipped], y[~skipped]


def _check_fits_task(x: npt.NDArray[Any], y: npt.NDArray[Any], task: dict[str, Any]) -> None:
    """Raise `DeviceError` if the features or labels do not fit the task's model and loss."""
    inputs, outputs = task["layers"][0], task["layers"][-1]
    if x.shape[1:] != (inputs,):
        message = f"each example has features of the shape {list(x.shape[1:])}, the model takes [{inputs}]"
        raise DeviceError("FL-DATA-SHAPE", message)
    labels = y.reshape(len(y), -1)
    if task["loss"] == "mean_squared_error":
        if labels.shape[1] != outputs:
            raise DeviceError("FL-DATA-SHAPE", f"the model predicts {outputs} numbers an example")
        return
    classes = 2 if task["loss"] == "binary_crossentropy" else outputs
    if labels.shape[1] != 1:
        raise DeviceError("FL-DATA-SHAPE", f"an example has {labels.shape[1]} labels, the loss takes one class")
    if labels.min() < 0 or labels.max() >= classes or np.any(labels != np.rint(labels)):
        message = f"the labels run from {labels.min()} to {labels.max()}, the model has {classes} classes"
        raise DeviceError("FL-DATA-LABELS", message)
