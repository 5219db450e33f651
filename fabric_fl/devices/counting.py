"""Count what devices have, where a task counts everybody's tables first.

Devices send how many of their records fall into each cell. The organisation adds that up, and treats the sum as it
would treat a table of its own: no count that leaves it is of few records.
"""

from __future__ import annotations

import time

import numpy as np
import numpy.typing as npt

from fabric_fl.data import DataSpec, ReadingOptions, Schema, Table, TableError
from fabric_fl.data.counts import MOST
from fabric_fl.data.schema import CELLS, Column, Number
from fabric_fl.data.values import Integers, missing_in
from fabric_fl.devices.collector import Gathering
from fabric_fl.devices.columns import columns_of
from fabric_fl.devices.service import Round
from fabric_fl.tabular.local_table import OwnTable
from fl_chaincode.canonical import H

Counts = npt.NDArray[np.int64]

_LOOK_S = 0.1


class DeviceTable(OwnTable):
    """The data of all devices as far as counts tell it: the rows of its columns do not belong together."""

    def __init__(self, gathering: Gathering, reading: ReadingOptions | None = None) -> None:
        super().__init__(None, reading=reading)
        self._gathering = gathering

    def require_fitting(self, data: str) -> None:
        """Refuse columns that devices do not read. Whether its data fits, each device finds out itself."""
        columns_of(data, self.reading)

    def one_answer(self, data: str) -> None:
        """Return nothing: a single machine may well have nothing but one answer."""

    def parts(self, schema: Schema) -> tuple[Table, Table | None]:
        """Ask the devices, and return a table that has the same counts as theirs together."""
        data = DataSpec(schema).to_text()
        work = {"kind": "counts", "columns": columns_of(data, self.reading)}
        size = sum(map(_width, schema.columns))
        while not self._gathering.can_begin("counting", work):
            time.sleep(_LOOK_S)
        self._gathering.open(Round(H("fl/devices/v1", data), "counting", work, b"", "", size, 0, MOST, 1))
        while (ended := self._gathering.ended()) is None:
            time.sleep(_LOOK_S)
        return table_of(schema, ended.sums.total()), None

    def records(self, schema: Schema, *, held_out: bool = True) -> tuple[Table, Table | None]:
        """Refuse: studies need whole records.

        Raises:
            TableError: Always.
        """
        raise TableError(
            "devices train networks, and do not take part in analyses",
            code="FL-MODEL-KIND",
            remedy="Take part with a table: `--data FILE`; or ask the creator for a model of the kind numpy-mlp.",
        )


def table_of(schema: Schema, counts: Counts) -> Table:
    """Return a table that has these counts: what all devices sent, added up."""
    columns = (*schema.features, schema.column(schema.target))  # as devices have them
    parts = np.split(counts, np.cumsum([_width(column) for column in columns])[:-1])
    values = {column.name: _values(column, part) for column, part in zip(columns, parts, strict=True)}
    return Table(schema, values, np.arange(1, int(parts[0].sum()) + 1))


def _width(column: Column) -> int:
    return 1 + (len(column.answers) or CELLS)


def _values(column: Column, counts: Counts) -> Integers:
    """Return values that have these counts: first those that are missing, then each cell's middle or each level."""
    if isinstance(column, Number):
        low, high = column.bounds
        places = np.rint((2 * np.arange(CELLS) + 1) * ((high - low) / (2 * CELLS))).astype(np.int64) + low
    else:
        places = np.arange(len(column.answers))
    none = missing_in(places)
    return np.repeat(np.concatenate([[none], places]), counts)
