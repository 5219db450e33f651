"""The outcome of a study: a table for people, and the same with all digits for programs."""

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
    """What a committed model says, in the terms of its schema.

    Attributes:
        title: The first line: what, of how many records.
        header: Of the table for people.
        lines: Its cells.
        records: The table for programs, with all digits: every record has the same fields.
        facts: Single numbers by name, such as the AIC.
        notes: Sentences below the table.
        formula: The prediction, to be pasted into a spreadsheet; "" where there is none.
        covariance: Of the coefficients of those records that have one, in their order and per so many units; none where
            it does not hold.
        calibration: Of a logistic regression, people of similar risk: see `findings.Tenth`.
        flow: How many people were available, excluded and analysed, as labels and numbers. Built-in analyses give a
            `Flow`, or nothing if they do not count them.
        people: Of a regression, who takes part: each column with what is usual.
        picture: How a page draws it: ratios, differences, curves or importance; "" for not at all.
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
        """Return the records with all digits, as `fabric-fl results TASK --format csv` writes them."""
        names = list(self.records[0]) if self.records else []
        lines = [csv_line(*names), *(csv_line(*row.values()) for row in self.records)]
        return "".join(lines).replace("\r\n", "\n")

    def frame(self) -> Any:
        """Return the records as a pandas DataFrame, with title, facts and notes in its `attrs`.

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


def equals_p(p: float) -> str:
    """Return it within a sentence."""
    return "p < 0.001" if p < 0.001 else f"p = {p:.3f}"


def ratio(value: float) -> str:
    """Return a ratio with three decimals, or fewer where it is large."""
    return f"{value:.3f}" if value < 100 else f"{value:,.0f}"


def measured(value: float, error: float) -> str:
    """Return a number with as many decimals as two digits of its error have."""
    decimals = max(0, 1 - math.floor(math.log10(error))) if error > 0 and math.isfinite(error) else 3
    return f"{value:,.{min(decimals, 12)}f}"


def counted(number: int, noun: str) -> str:
    """Return "1 record", "4,163 records"."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"
