"""An example of each kind of column, with what is to come of it by hand."""

from typing import NamedTuple

from fabric_fl.data.schema import CELLS, Category, Column, GroupColumn, Number, YesNo


class Example(NamedTuple):
    """A column of four records, the last of which has no value.

    Attributes:
        schema: What the schema says of it besides its name.
        cells: As a file has them.
        records: As the SDK gives them back.
        inputs: What a model reads of each record; None where it leaves it out.
        flagged: The same where missing values are told to the model.
        counts: How many counts tell of it, that of the missing ones included.
        predictors: What a regression reads of the first three records.
    """

    schema: str
    cells: list[str]
    records: list[object]
    inputs: list[list[float] | None]
    flagged: list[list[float]]
    counts: int
    predictors: list[list[float]]


EXAMPLES = {
    Number: Example(
        "kind: number, low: 0, high: 16, decimals: 1, usual: [2, 6]",  # so 4 is 0, and 6 is 1
        ["2", "4.5", "6", ""],
        ["2.0", "4.5", "6.0", None],
        [[-1], [0.25], [1], None],
        [[-1, 0], [0.25, 0], [1, 0], [0, 1]],
        1 + CELLS,
        [[-1], [0.25], [1]],
    ),
    YesNo: Example(
        "kind: yes-no",
        ["no", "oui", "1", ""],
        [False, True, True, None],
        [[0], [1], [1], None],
        [[0, 0], [1, 0], [1, 0], [0, 1]],
        3,
        [[0], [1], [1]],
    ),
    Category: Example(
        "kind: category, levels: [low, middle, high]",
        ["low", "High", "middle", ""],
        ["low", "high", "middle", None],
        [[1, 0, 0], [0, 0, 1], [0, 1, 0], [0, 0, 0]],
        [[1, 0, 0], [0, 0, 1], [0, 1, 0], [0, 0, 0]],
        5,
        [[0, 0], [0, 1], [1, 0]],
    ),
}
OF_MODELS = [
    kind for kind in Column.__subclasses__() if kind is not GroupColumn and kind.__module__.startswith("fabric_fl.")
]
"""No model reads the column that tells patients apart."""
