"""Format an analysis's tables for a journal, and export them at full precision as CSV."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from fabric_fl.analyses.kinds.comparative import ComparativeAnalysis
from fabric_fl.analyses.kinds.sentences import group_phrase, p_text, with_level
from fabric_fl.analyses.presentation import Analysis
from fabric_fl.analyses.report import Report, measured, p_value
from fabric_fl.analyses.report import ratio as short
from fabric_fl.data.formats.export import csv_line
from fabric_fl.data.labels import as_words
from fabric_fl.data.participant_flow import ROUNDING, Flow
from fabric_fl.ledger.display_names import capitalised, listed

_NOTHING = "\N{EN DASH}"


@dataclass(frozen=True)
class Table:
    """One table of the paper.

    Attributes:
        name: File name, without extension.
        caption: The table's caption.
        header: Column headings.
        rows: Formatted cells.
        notes: Footnotes.
        records: The same data at full precision, for export.
    """

    name: str
    caption: str
    header: Sequence[str]
    rows: Sequence[Sequence[str]]
    notes: Sequence[str] = ()
    records: Sequence[Mapping[str, Any]] = ()

    @property
    def cells(self) -> list[Sequence[object]]:
        """The table's header and rows for export: at full precision if available, otherwise as formatted text."""
        if self.records:
            return [[*self.records[0]], *([*record.values()] for record in self.records)]
        return [self.header, *self.rows]

    def to_csv(self) -> str:
        """Return the table as CSV text, with a byte order mark for Excel."""
        return "\ufeff" + "".join(csv_line(*row) for row in self.cells)  # tells Excel that it is UTF-8


def people_tables(report: Report) -> Iterator[Table]:
    """Yield two tables for a paper, if the report has them: how many people were excluded, and who was analysed.

    The first is the participant flow, with the numbers of people available, excluded and analysed. The second describes
    the people analysed.
    """
    flow = report.flow
    title = f"{flow.noun if isinstance(flow, Flow) else 'records'} available, excluded and analysed".capitalize()
    if isinstance(flow, Flow):
        note = ROUNDING if flow.is_recorded and flow.exclusions else flow.sentence
        yield Table("flow", title, ("", flow.noun), [*flow.lines], (note,))
    elif flow:  # A plug-in's analysis gives plain (label, number) pairs.
        yield Table("flow", title, ("", "records"), [(label, f"{number:,}") for label, number in flow], ())
    if report.people:
        note = "Numbers: mean (standard deviation). Others: how many (share)."
        header = ("", f"{round(report.facts['records']):,} records")
        yield Table("people", "Those who took part", header, report.people, (note,))


def comparison_tables(analysis: Analysis, report: Report) -> Iterator[Table]:
    """Yield a table of the compared groups' risks or means and their difference, overall and in each subgroup.

    Yield nothing if the analysis compares no groups.
    """
    numbers = report.findings
    if (
        not isinstance(analysis, ComparativeAnalysis)
        or numbers is None
        or numbers.comparison is None
        or not numbers.about
    ):
        return
    measure, schema, subgroups = analysis.measure, analysis.terms.schema, numbers.subgroups
    comparisons, notes = {"all": numbers.comparison}, []
    if subgroups is not None and subgroups.interaction_p is not None:
        comparisons |= {with_level(schema.column(subgroups.column), level): it for level, it in subgroups.comparisons}
        notes.append(f"Planned interaction with {as_words(subgroups.column)}: {p_text(subgroups.interaction_p)}.")
    scale, rows = measure.scale(*comparisons.values(), difference=numbers.comparison.difference), []
    for name, comparison in comparisons.items():
        estimate = comparison.difference
        difference = (
            f"{scale.gap(comparison)} ({scale.span(estimate)})" if estimate and estimate.low is not None else _NOTHING
        )
        rows.append((name, *(scale.value(group.estimate.value) for group in comparison.groups), difference))
    groups = (group_phrase(schema.column(numbers.about), group) for group in numbers.comparison.groups)
    caption = capitalised(measure.subject(numbers.comparison))
    yield Table("groups", caption, ("", *groups, "difference (95% interval)"), rows, notes)


def results_table(report: Report, target: str, *, name: str) -> Table:
    """Return the main results table. For a regression, it has each estimate both crude and adjusted.

    A crude estimate is adjusted for the organisation only, and an adjusted one for the other columns too.

    Args:
        report: The analysis's results.
        target: Name of the outcome column.
        name: File name of the table.
    """
    if not report.lines or all(record.get("crude") is None for record in report.records):
        lines, reasons = _move_reasons_to_footnotes([(row, "") for row in report.lines])
        notes = [*reasons, *(note.replace("--format csv", f"{name}.csv") for note in report.notes)]
        return Table(name, report.title, report.header, lines, notes, report.records)
    effect, rows = report.header[1], []
    shown_labels = {cells[0] for cells in report.lines}
    for record in report.records:
        if record["label"] in shown_labels:
            crude = _estimate_with_interval(record, "crude", "crude_low", "crude_high")
            value = "coefficient" if record["ratio"] is None else "ratio"
            # If a predictor separates the outcomes, `answers` has their counts as text, in place of an estimate.
            adjusted = record["answers"] or _estimate_with_interval(record, value, "low", "high")
            ps = [p_value(record[of]) for of in ("crude_p", "p", "organisations_p")]
            cells = (crude, ps[0], adjusted, *ps[1:])
            withheld = record.get("withheld")  # such as a hazard ratio that changes over time
            rows.append(
                ((record["label"], *("" if withheld else cell for cell in cells)), record["why"] or withheld or "")
            )
    lines, reasons = _move_reasons_to_footnotes(rows)
    crude_heading = f"{effect} adjusted for the organisation only (95% interval)"
    header = ("", crude_heading, "p", f"{effect} also adjusted for the other columns (95% interval)", "p")
    caption = f"{capitalised(effect)}s of {as_words(target)}: {report.title.partition(': ')[2].partition('. ')[0]}"
    last = "p, between organisations"
    return Table(name, caption, (*header, last), lines, (*reasons, *report.notes), report.records)


def _move_reasons_to_footnotes(rows: Sequence[tuple[Sequence[str], str]]) -> tuple[list[tuple[str, ...]], list[str]]:
    """Return table rows with a dash for each missing number, and footnotes that say why the numbers are missing.

    Args:
        rows: Each row with the reason why its numbers are missing; "" if there is no reason, or a cell states it.
    """
    reasons: dict[str, list[str]] = {}
    lines = []
    for cells, given in rows:
        inside = [cell for cell in cells[1:] if cell.startswith("fewer than ")]
        reason = given or (inside[0] if inside else "")
        if reason:
            reasons.setdefault(reason, []).append(cells[0])
        nothing = ("", *inside) if reason else ()
        lines.append((cells[0], *(_NOTHING if cell in nothing else cell for cell in cells[1:])))
    if len(reasons) == 1:
        return lines, [f"{_NOTHING} {reason}." for reason in reasons]
    return lines, [f"{_NOTHING} {listed(labels)}: {reason}." for reason, labels in reasons.items()]


def _estimate_with_interval(record: Mapping[str, Any], value: str, low: str, high: str) -> str:
    if record[value] is None:
        return ""
    numbers = [record[name] for name in (value, low, high)]
    if record["ratio"] is None:  # A difference is rounded according to its standard error.
        error = record["standard_error"] or abs(record["coefficient"]) / 10
        cells = ["" if number is None else measured(number, error) for number in numbers]
    else:
        cells = ["" if number is None else short(number) for number in numbers]
    return f"{cells[0]} ({cells[1]} to {cells[2]})" if cells[1] else cells[0]
