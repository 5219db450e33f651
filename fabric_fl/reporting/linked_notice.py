"""Write the privacy notices of a linked analysis, whose parties hold different columns about the same people.

Four organisations compute the result on encrypted values: no single one can read them, but any two together can.
"""

from __future__ import annotations

from fabric_fl.data import DataSpec
from fabric_fl.data.linked_schema import LinkedLayout
from fabric_fl.data.schema import Number, Schema
from fabric_fl.ledger.display_names import listed
from fl_chaincode.records import Task

ANY_TWO = "Any two of the other organisations together can read every record"


def before_joining(task: Task) -> str:
    """Return the privacy notice shown before joining a linked analysis, without the final full stop."""
    schema, crossing = _linked_schema(task)
    holders = listed([part.name or part.owner for part in crossing.parts])
    return (
        f"{holders} provide {len(schema.columns)} columns. All four will know the results, and how many people the "
        f"tables have in common, but not who they are. {_collusion_warning(schema, crossing)}. "
        "Trust each of them, or do not join"
    )


def column_privacy(task: Task) -> str:
    """Return a notice that a linked analysis encrypts its columns, and what collusion can reveal."""
    schema, crossing = _linked_schema(task)
    together = _collusion_warning(schema, crossing)
    return f"columns are encrypted: no single organisation can read another's. {together}"


def _linked_schema(task: Task) -> tuple[Schema, LinkedLayout]:
    terms = DataSpec.from_text(task.data or "")
    assert terms.crossing is not None  # Callers pass only linked analyses.
    return terms.schema, terms.crossing


def _collusion_warning(schema: Schema, crossing: LinkedLayout) -> str:
    # Only numeric columns that are not cut into levels (`cuts`) let their owner invent revealing values.
    numbers = [
        column.name for column in schema.columns if isinstance(column, Number) and column.name not in crossing.cuts
    ]
    warning = ANY_TWO
    if not numbers:
        return warning
    which = f"its column {numbers[0]}" if len(numbers) == 1 else f"a column such as {numbers[0]}"
    return f"{warning}. An organisation that invents numbers for {which} can read single people's outcomes"
