"""Render an analysis's figures for a journal, each as a self-contained SVG file."""

from __future__ import annotations

import base64
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any
from xml.etree import ElementTree

from fabric_fl.analyses.report import Report
from fabric_fl.data.labels import as_words
from fabric_fl.ledger.display_names import capitalised
from fabric_fl.web.queries.results import Row, chart_layout
from fabric_fl.web.rendering import environment

_LABEL_WIDTH = 42  # Characters per line of a forest plot's labels.
_LINE, _GAP = 15, 11
_TOP = 34


@dataclass(frozen=True)
class Figure:
    """One figure of a journal manuscript, with its name, its caption and its SVG."""

    name: str
    caption: str
    svg: str

    width = 640
    """The figure's width in pixels, chosen to fit an A4 page."""

    @property
    def height(self) -> int:
        """The figure's height in pixels, when its SVG is scaled to `Figure.width`."""
        root = ElementTree.fromstring(self.svg)  # noqa: S314 -- our own template
        return round(self.width * float(root.attrib["height"]) / float(root.attrib["width"]))

    @property
    def data(self) -> str:
        """The figure's SVG as a base64 data URI, to embed it in the manuscript's HTML.

        A linked image file would be lost when a word processor opens and saves the manuscript.
        """
        return "data:image/svg+xml;base64," + base64.b64encode(self.svg.encode()).decode()


@dataclass(frozen=True)
class _Effect:
    """A row of a forest plot: its wrapped label, vertical position and numbers."""

    label: tuple[str, ...]
    y: int
    row: Row
    numbers: str


def figures(report: Report, target: str) -> Iterator[tuple[str, str]]:
    """Yield the caption and SVG of each figure: forest plot, survival curves and calibration plot, as applicable.

    Args:
        report: The analysis's results.
        target: Name of the outcome column.
    """
    drawn, templates, name = chart_layout(report), environment(), as_words(target)
    if drawn.nothing is not None:
        effect = capitalised(report.header[1])
        rows = list(_lay_out_forest_rows([row for row in drawn.rows if row.at is not None]))
        values: dict[str, Any] = {"it": drawn, "rows": rows, "effect": effect}
        values["bottom"] = rows[-1].y + _LINE * len(rows[-1].label) if rows else _TOP
        yield f"{effect}s of {name}, with 95% intervals", templates.get_template("figure_forest.svg").render(values)
    if drawn.lines:
        values = {"it": drawn, "unit": report.header[-1].partition(", ")[2], "target": name}
        intervals = ", with 95% intervals" * any(line.band for line in drawn.lines)
        caption = f"The share without {name}{intervals}, and how many were still observed"
        yield caption, templates.get_template("figure_curves.svg").render(values)
    if report.calibration:
        caption = f"Calibration: of those with similar risk, how many had {name}, with 95% intervals"
        yield caption, templates.get_template("figure_calibration.svg").render(tenths=report.calibration, target=name)


def _lay_out_forest_rows(rows: list[Row]) -> Iterator[_Effect]:
    y = _TOP
    for row in rows:
        label = tuple(textwrap.wrap(row.cells[0].replace("_", " "), _LABEL_WIDTH)) or ("",)
        yield _Effect(label, y, row, f"{row.cells[1]} ({row.cells[2]})")
        y += _LINE * len(label) + _GAP
