"""What would leave an organisation for a task, on one page for its data protection officer."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction

from fabric_fl.data import DataSpec
from fabric_fl.data.counts import Counts
from fabric_fl.data.schema import CELLS, Column, Number, Schema
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger.display_names import distinct
from fabric_fl.ledger.masked_weights import MaskedTasks
from fabric_fl.reporting.visibility import who_reads
from fabric_fl.tasks.taskgroup import has_rounded_counts
from fabric_fl.web.rendering import environment
from fabric_fl.workspace.dry_run import planned_kind
from fl_chaincode.records import Task


@dataclass(frozen=True)
class Preview:
    """What an organisation's participant would send.

    Attributes:
        file: The table's name.
        organisation: The MSP id.
        task: The task, or the one in which its data is counted where there is no other yet.
        is_counting: Whether that is so.
        schema: What the columns mean.
        counts: Which are sent; none where the schema says how numbers are scaled.
        sent_before: Whether these were sent before, so that the file is not counted again.
        records: How many records of the file would be used.
        held_out: How many more are kept for validation: no model learns from them.
        unread: Headers of the file that the schema does not name.
        names: Registered names, by MSP id.
        day: On which the page is written, as 2026-01-31.
        command: That writes it again.
        told: Of a study, what the organisation should know of its own patients before it joins, a sentence or two each.
        known: The masked tasks on the ledger.
    """

    file: str
    organisation: str
    task: Task
    is_counting: bool
    schema: Schema
    counts: Counts
    sent_before: bool
    records: int
    held_out: int
    unread: Sequence[str]
    names: Mapping[str, str]
    day: str
    command: str
    told: Sequence[str] = ()
    known: MaskedTasks | None = None

    @property
    def is_study(self) -> bool:
        """Return whether its rounds only add up what the records say."""
        return bool(kind_of(planned_kind(self.task)).results)

    @property
    def threes(self) -> bool:
        """Return whether its counts are told in threes."""
        if self.is_counting:
            return has_rounded_counts(self.task.id)
        return self.task.data is not None and has_rounded_counts(DataSpec.from_text(self.task.data).counted)

    def counted(self, column: Column) -> list[tuple[str, int]]:
        """Return what others learn about a column, in words and numbers, without the counts that are 0."""
        missing, *told = self.counts[column.name]
        if isinstance(column, Number):
            names = [_cell(column, index) for index in range(CELLS)]
        else:
            names = [*["rare ones together"] * column.joins_rare, *column.answers]
        return [(name, number) for name, number in zip(("no value", *names), (missing, *told), strict=True) if number]

    @property
    def reading(self) -> tuple[str, ...]:
        """Return who can read what of this organisation."""
        return who_reads(self.task, self.organisation, self.known)

    def to_html(self) -> str:
        """Return the page, which needs nothing else and prints well."""
        return environment().get_template("preview.html").render(it=replace(self, names=distinct(self.names)))


def _cell(column: Number, index: int) -> str:
    low, high = Fraction(column.low), Fraction(column.high)
    start, end = (low + (high - low) * place / CELLS for place in (index, index + 1))
    unit = f" {column.unit}" if column.unit else ""
    return f"about {float(start):.3g} to {float(end):.3g}{unit}"
