"""Define `Report`, an analysis's result as a formatted table and as unrounded records, and format its numbers."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.findings import Findings
from fabric_fl.data.formats.export import csv_line


@dataclass(frozen=True)
class Report:
    """The results of a committed model, in the names and units of its schema.

    Attributes:
        title: The first line, with the outcome and the number of records.
        header: Column headings of the formatted table.
        lines: Rows of the formatted table.
        records: The table for programs, with all digits: every record has the same fields.
        facts: Single numbers by name, such as the AIC.
        notes: Sentences below the table.
        formula: The prediction, to be pasted into a spreadsheet; "" if there is none.
        covariance: Covariance matrix of the coefficients in `records`, in their order and units; empty if it is not
            available.
        calibration: A logistic regression's predicted and observed risks by group; see `findings.Tenth`.
        flow: How many people were available, excluded and analysed, as labels and numbers. Built-in analyses give a
            `Flow`, or nothing if they do not count them.
        people: A regression's baseline characteristics: a label and a summary for each column or level.
        picture: The chart that a page draws of the results: ratios, differences, curves or importance; "" for none.
        findings: The numbers of a regression or a survival analysis, from which its sentences are made.
    """

    title: str
    header: tuple[str, ...]
    lines: Sequence[tuple[str, ...]]
    records: Sequence[Mapping[str, Any]]
    facts: Mapping[str, float] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    formula: str = ""
    picture: str = ""
    covariance: Sequence[Sequence[float]] = ()
    calibration: Sequence[Any] = ()
    flow: Sequence[tuple[str, int]] = ()
    people: Sequence[tuple[str, str]] = ()
    findings: Findings | None = None

    def to_csv(self) -> str:
        """Return the result's rows, unrounded, as the CSV text that `fabric-fl results TASK --format csv` writes."""
        names = list(self.records[0]) if self.records else []
        lines = [csv_line(*names), *(csv_line(*row.values()) for row in self.records)]
        return "".join(lines).replace("\r\n", "\n")

    def frame(self) -> Any:
        """Return the result's unrounded rows as a pandas DataFrame, with title, statistics and notes in its `attrs`.

        Raises:
            StudyError: pandas is not installed.
        """
        try:
            import pandas as pd
        except ImportError as error:
            raise StudyError(
                "a DataFrame needs pandas", code="FL-STUDY-PANDAS", remedy="Install it: pip install pandas."
            ) from error
        frame = pd.DataFrame(list(self.records))
        frame.attrs |= {"title": self.title, "facts": dict(self.facts), "notes": list(self.notes)}
        return frame


def p_value(p: float | None) -> str:
    """Return a p-value as journals print it."""
    if p is None or math.isnan(p):
        return ""
    return "<0.001" if p < 0.001 else f"{p:.3f}"


def equals_p(p: float, decimals: int = 3) -> str:
    """Return a p-value for use in a sentence, such as "p = 0.012"."""
    return "p < 0.001" if p < 0.001 else f"p = {p:.{decimals}f}"


def ratio(value: float) -> str:
    """Format a ratio, such as an odds ratio, with three decimals, or as a whole number if it is 100 or more."""
    return f"{value:.3f}" if value < 100 else f"{value:,.0f}"


def measured(value: float, error: float) -> str:
    """Format a number with enough decimals to show two significant digits of its error."""
    decimals = max(0, 1 - math.floor(math.log10(error))) if error > 0 and math.isfinite(error) else 3
    return f"{value:,.{min(decimals, 12)}f}"
