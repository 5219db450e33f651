"""Define a task's data specification: its schema, the combined column histograms, and the scaling of each number.

A preliminary task adds up the organisations' histograms (the initial counts). The creator copies them into the main
task's `data`, with the scaling that follows from them. `from_text` recomputes that scaling, and rejects any other.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.data.analysis_plan import AnalysisPlan, plan_of
from fabric_fl.data.counts import Counts, scaling_constants, width
from fabric_fl.data.errors import SchemaError, TableError
from fabric_fl.data.linked_schema import CrossingFileError, LinkedLayout, linked_schema_of
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.policy import Policy, policy_of
from fabric_fl.data.population import Population
from fabric_fl.data.schema import Number, Schema, canonical
from fabric_fl.data.schemafile import schema_of
from fabric_fl.data.subject_ids import counted_noun
from fabric_fl.data.table import Table
from fabric_fl.data.words import heading
from hlf.osutil.strictyaml import load, loads_json
from hlf.osutil.textfile import read_text

Array = npt.NDArray[np.float32]


@dataclass(frozen=True)
class DataSpec:
    """The schema on which a task's organisations agreed, with their combined initial counts and the analysis plan.

    Attributes:
        counts: The combined histograms of all organisations, by column; None if there are no initial counts.
        counted: The ID of the task that produced the initial counts.
        policy: The policy of an offline reinforcement-learning task, whose actions are the columns; else None.
        crossing: The owner of each column in a linked analysis; None if every organisation has all columns.
        plan: The analysis plan; None if the task has none.
    """

    schema: Schema
    counts: Counts | None = None
    counted: str | None = None
    policy: Policy | None = None
    crossing: LinkedLayout | None = None
    plan: AnalysisPlan | None = None

    def to_text(self) -> str:
        """Serialise the schema, plan, counts and scaling as the canonical JSON that a task stores on the ledger."""
        fields = self.schema.to_json() if self.crossing is None else self.crossing.to_json(self.schema)
        if self.policy is not None:
            fields["policy"] = self.policy.to_json()
        if self.plan is not None:
            fields["plan"] = self.plan.to_json()
        if self.counts is not None:
            fields["counts"] = {name: list(counts) for name, counts in self.counts.items()}
            fields["scaling"] = {name: list(pair) for name, pair in self.scaling.items()}
            fields["counted"] = self.counted
        return canonical(fields)

    @classmethod
    def from_text(cls, text: str) -> DataSpec:
        """Parse a `DataSpec` from the JSON text that a task stores in its `data` field on the ledger.

        Raises:
            SchemaError: The text is malformed, or its scaling constants do not follow from its column histograms.
        """
        try:
            fields = json.loads(text)
            canonical(fields).encode()  # JSON can escape half of a character, which no file or page could hold.
            counts, scaling, counted, policy_json, plan_json = (
                fields.pop(name, None) for name in ("counts", "scaling", "counted", "policy", "plan")
            )
        except (ValueError, AttributeError, RecursionError) as error:
            raise SchemaError("the task's data is not a JSON object") from error
        plan = None if plan_json is None else plan_of(loads_json(canonical(plan_json), "the task's plan", SchemaError))
        if "parts" in fields:
            joint, crossing = linked_schema_of(loads_json(canonical(fields), "the task's data", CrossingFileError))
            return cls(joint, crossing=crossing, plan=plan)
        schema = schema_of(loads_json(canonical(fields), "the task's data", SchemaError))
        policy = (
            None
            if policy_json is None
            else policy_of(loads_json(canonical(policy_json), "the task's policy", SchemaError))
        )
        if policy is not None and policy.schema != schema:
            raise SchemaError("the task's columns are not the actions of its policy")
        if counts is None and scaling is None and counted is None:
            return cls(schema, policy=policy, plan=plan)
        if not isinstance(counted, str | None):
            raise SchemaError("the task's data does not name the task of its initial counts")
        terms = cls(schema, _parse_counts(schema, counts), counted, policy, plan=plan)
        if scaling != {name: list(pair) for name, pair in terms.scaling.items()}:
            raise SchemaError(
                "the task's scaling does not follow from its counts",
                code="FL-DATA-CONSTANTS",
                remedy="Do not take part. Ask the creator to create the task again from the initial counts.",
            )
        return terms

    @cached_property
    def scaling(self) -> dict[str, tuple[str, str]]:
        """The centre and scale of each numeric column, as decimal text."""
        return {
            column.name: scaling_constants(column, self.counts)
            for column in self.schema.columns
            if isinstance(column, Number)
        }

    @property
    def population(self) -> Population | None:
        """The patient population that the analysis plan names; None if there is no plan, or it names none."""
        return None if self.plan is None else self.plan.population

    @property
    def noun(self) -> str:
        """What an analysis counts: "people" only if the schema links them or names them as its `group`."""
        return "people" if self.crossing is not None else counted_noun(self.schema)

    @property
    def uncounted(self) -> DataSpec:
        """The data specification for the preliminary task that computes this task's column histograms.

        It is a copy with only the schema, the analysis plan and, for reinforcement learning, the names of the actions.
        """
        return DataSpec(
            self.schema, policy=None if self.policy is None else Policy(self.policy.actions), plan=self.plan
        )

    def inputs(self, table: Table) -> Array:
        """Return the model's input for complete records, float32 `[n, schema.width]`."""
        parts = [
            part
            for column in self.schema.features
            for part in column.inputs(table.values[column.name], self.scaling.get(column.name))
        ]
        return np.stack(parts, axis=1).astype(np.float32) if parts else np.zeros((len(table), 0), np.float32)

    def labels(self, table: Table) -> npt.NDArray[Any]:
        """Return the target column as training labels `[n]`: 0 or 1, a level's index, or a standardised number."""
        column = self.schema.column(self.schema.target)
        values = table.values[column.name]
        return values.astype(np.int64) if column.answers else column.numbers(values, self.scaling[column.name])

    @property
    def prediction_schema(self) -> Schema:
        """The schema of records for prediction, which have no target column."""
        return replace(self.schema, columns=self.schema.features)

    @property
    def needed(self) -> tuple[str, ...]:
        """The names of the feature columns in which a record must have a value for a neural network to predict."""
        return tuple(column.name for column in self.schema.features if column.needs_value)

    def table_of(
        self,
        record: Mapping[str, object],
        needed: Collection[str] | None = None,
        reading: ReadingOptions | None = None,
    ) -> Table:
        """Parse one record for prediction, whose values are written as in a file, into a table with one row.

        Args:
            record: The record's values, by header.
            needed: Columns that must have a value; by default, those without which a neural network cannot predict.
            reading: The options with which the organisation's training file was read, such as units and header
                mappings. They apply to the headers that the record has.

        Raises:
            TableError: The record lacks a column, has an unknown one, or has an invalid value.
        """
        names = list(record)
        row = [record[name] for name in names]
        from fabric_fl.data.formats.source import CellLayout
        from fabric_fl.data.parsing.header import HeaderFinder
        from fabric_fl.data.reader import read_table

        options = _options_for_headers(reading or ReadingOptions(), names)
        unknown = HeaderFinder(self.schema, options).read(names).unused
        if unknown:
            raise TableError(
                f"the schema has no column {', '.join(repr(names[index]) for index in unknown)}",
                remedy=f"It has {', '.join(column.name for column in self.schema.features)}.",
            )
        layout = CellLayout("a record", [names], lambda: iter([names, row]), first=0, explicit=True)
        needed = self.needed if needed is None else needed
        absent = tuple(column.name for column in self.schema.file_columns if column.name not in needed)
        table = read_table(layout, self.schema, replace(options, absent=absent))
        lacking = [name for name in needed if not table.given(name).all()]
        if lacking:
            raise TableError(f"the record has no value for {', '.join(lacking)}", remedy="Give one that is plausible.")
        return table


def _options_for_headers(reading: ReadingOptions, names: Collection[str]) -> ReadingOptions:
    """Reduce a file's reading options to those for parsing one record, whose fields have the headers `names`.

    Mappings of these headers to columns are kept, with the units of the columns so mapped. So is what the user has said
    about the meaning of cell texts. Options about the file as a whole, such as its encoding, are dropped.
    """
    known = set(map(heading, names))
    columns = {header: column for header, column in reading.columns.items() if heading(header) in known}
    units = {column: unit for column, unit in reading.units.items() if column in columns.values()}
    return ReadingOptions(
        columns,
        units,
        missing=reading.missing,
        yes=reading.yes,
        no=reading.no,
        levels=reading.levels,
        answers=reading.answers_about_cells,
    )


def read_terms(path: Path) -> DataSpec:
    """Read a `DataSpec` (a schema, and any histograms and analysis plan) from a file.

    The file is either a YAML schema, or a copy of the JSON text that a task stores in its `data` field on the ledger.

    Raises:
        SchemaError: The file is invalid. The message names file, line and field.
    """
    root = load(path, SchemaError)
    text = read_text(path)
    # Only the ledger's JSON has these fields. Without them, that JSON is also a valid YAML schema.
    written = text.startswith("{") and any(f'"{name}":' in text for name in ("counted", "policy", "plan"))
    return DataSpec.from_text(text) if written else DataSpec(schema_of(root))


def _parse_counts(schema: Schema, counts: Any) -> Counts:
    """Validate the per-column histograms in a task's JSON against the schema, and return them as tuples."""
    names = [column.name for column in schema.columns]
    if not isinstance(counts, dict) or sorted(counts) != sorted(names):
        raise SchemaError("the task's counts do not match its columns")
    for column in schema.columns:
        numbers = counts[column.name]
        if not isinstance(numbers, list) or len(numbers) != width(column):
            raise SchemaError(f"the task's counts of {column.name} have the wrong form")
        if not all(type(number) is int and 0 <= number < 1 << 53 for number in numbers):
            raise SchemaError(f"the task's counts of {column.name} are not counts")
    return {name: tuple(counts[name]) for name in names}
