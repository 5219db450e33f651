"""Draft an organisation's "part" of a linked analysis (vertical federated learning) from its table.

The part is a YAML file for the task's creator. It lists the columns, and the headers by which people are matched. What
cannot be inferred is written as `???` (`UNANSWERED`), and the file is rejected until a person has filled it in.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from fabric_fl.data.mapping.infer_schema import SchemaDraft, count_records, draft_schema, headers_of, inline_yaml
from fabric_fl.data.options import ReadingOptions
from fabric_fl.data.schemafile import UNANSWERED
from fabric_fl.data.words import heading

_IDENTIFIER_HEADERS = {
    "insured": r"(sv|social security|insurance|versicherten?|sozialversicherungs?|nhs|ssn|insured)"
    r"( ?(number|no|nr|nummer|id))?|svnr|ssn",
    "family": r"(family|last|sur)( ?name)?|nach ?name|familien ?name|nom|apellidos?",
    "first": r"(first|given)( ?names?)?|vor ?name|prénom|nombre",
    "born": r"(date of )?birth( ?(date|day))?|born|dob|geburts ?(datum|tag)|geboren( am)?",
}
"""Patterns for the headers of identifiers, by the names that docs/analyse/crossing.md uses for them."""
_GROWTH_FACTOR = 1.2  # The table may grow by this factor until the task begins.


@dataclass(frozen=True)
class PartDraft:
    """A draft of the file that describes an organisation's columns for a linked analysis.

    Attributes:
        owner: The registered name of the organisation that holds the columns.
        records: The most records that it contributes: its present number plus 20%, to two significant digits.
        people: For each personal identifier by which records are matched, such as the surname, its column's header.
        schema: The drafted schema of the columns that are not identifiers.
        columns: That schema's columns, with the cut points that a linked analysis needs to turn numbers into levels.
    """

    owner: str
    records: int
    people: Mapping[str, str]
    schema: SchemaDraft
    columns: Sequence[Mapping[str, Any]] = field(default_factory=list)

    @property
    def questions(self) -> list[str]:
        """Return a phrase for each blank that a person must complete: owner, identifier or a plausible range."""
        blanks = ["the organisation that holds it"] if self.owner == UNANSWERED else []
        blanks += ["which header identifies a person"] if UNANSWERED in self.people.values() else []
        return blanks + [f"what is plausible for {name}" for name in self.schema.questions]

    def to_yaml(self) -> str:
        """Return the draft as the YAML file that describes an organisation's columns for a linked analysis."""
        lines = ["# What we bring to an analysis over columns of different organisations. The table stays here."]
        lines += [f"from: {inline_yaml(self.owner)}", f"records: {self.records}  # at most"]
        lines += [f"people: {inline_yaml(dict(self.people))}  # headers in this table"]
        lines += ["columns:", *(f"- {inline_yaml(column)}" for column in self.columns)]
        lines += [f"target: {inline_yaml(self.schema.target)}"] if self.schema.target else []
        lines += [f"missing: {inline_yaml(list(self.schema.missing))}"] if self.schema.missing else []
        lines += [f"# left out: {inline_yaml(header)}, {why}" for header, why in self.schema.left_out.items()]
        return "\n".join(lines) + "\n"


def draft_part(data: Any, target: str | None, owner: str | None, options: ReadingOptions | None = None) -> PartDraft:
    """Draft the description of an organisation's columns and personal identifiers for a linked analysis.

    Args:
        data: The organisation's table.
        target: The header of the column to predict, if this organisation has it.
        owner: The organisation's registered name; None if it is not known yet.
        options: Reading options that resolve ambiguities in the table.

    Raises:
        TableError: The data is not a table, or lacks the column `target`.
    """
    schema = draft_schema(data, target, options)
    people = {
        word: header
        for word, pattern in _IDENTIFIER_HEADERS.items()
        for header in headers_of(data, options)
        if re.fullmatch(pattern, heading(header))
    }
    identifiers = {heading(header): header for header in people.values() if header != schema.target}
    schema = replace(
        schema,
        columns=[column for column in schema.columns if heading(column["name"]) not in identifiers],
        left_out={**schema.left_out, **dict.fromkeys(identifiers.values(), "it identifies a person")},
    )
    records = round(count_records(data, options) * _GROWTH_FACTOR)
    columns = [_with_cuts(column, schema) for column in schema.columns]
    return PartDraft(
        owner or UNANSWERED, int(float(f"{records:.1e}")) or 1, people or {"insured": UNANSWERED}, schema, columns
    )


def _with_cuts(column: Mapping[str, Any], schema: SchemaDraft) -> dict[str, Any]:
    """Return a drafted column's definition with `cuts` added, which divide a numeric column at its quartiles.

    A numeric target gets a `usual` range between its outer quartiles instead. Other kinds of column are unchanged.
    """
    fields = dict(column)
    if fields["kind"] != "number":
        return fields
    quarters = [float(cut) if "." in cut else int(cut) for cut in schema.quarters.get(fields["name"], ())]
    if fields["name"] == schema.target:
        fields["usual"] = [quarters[0], quarters[-1]] if len(quarters) > 1 else UNANSWERED
        return fields
    low, high = fields["low"], fields["high"]
    if UNANSWERED not in (low, high):
        quarters = [cut for cut in quarters if low < cut <= high]
    fields["cuts"] = quarters or UNANSWERED
    return fields
