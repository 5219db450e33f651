"""The charts of an analysis on its task page: coordinates, ticks and escaped names."""

import re

import pytest

pytest.importorskip("jinja2", reason="the extra web is not installed")

from scenes import SCHEMA

from fabric_fl.analyses.presentation import Headline, Undescribed
from fabric_fl.analyses.report import Report
from fabric_fl.cli.results import report_lines
from fabric_fl.data import DataSpec
from fabric_fl.web.charts.analysis_charts import pictures
from fabric_fl.web.queries.results import WIDTH, chart_layout
from fabric_fl.web.rendering import environment

NAMES = ("term", "per", "coefficient", "standard_error", "ratio", "low", "high", "p", "label", "why")


def record(label, ratio, low, high):
    return dict(zip(NAMES, (label, 1.0, 0.1, 0.1, ratio, low, high, 0.5, label, None), strict=True))


def missing(label, why):
    return dict.fromkeys(NAMES) | {"term": label, "label": label, "per": 1.0, "why": why}


RATIOS = Report(
    title="ill: 30 records of 3 organisations, 12 yes",
    header=("", "odds ratio", "95 % interval", "p"),
    lines=[
        ("<b>age</b>", "2.000", "0.500 to 8.000", "0.500"),
        ("sex", "0.500", "0.250 to 1.000", "0.050"),
        ("ward", "-", "too few in it", ""),
    ],
    records=[record("<b>age</b>", 2.0, 0.5, 8.0), record("sex", 0.5, 0.25, 1.0), missing("ward", "too few in it")],
    picture="ratios",
)


def rendered(report):
    drawn = pictures(Undescribed("own", {}, DataSpec(SCHEMA)), report, Headline(""))
    parts = environment().get_template("result_parts.html").module
    return (parts.forest(drawn.forest) if drawn.forest else "") + parts.table(drawn.table, "Results", drawn.bars)


def test_a_forest_plot_has_equal_steps_for_equal_ratios():
    study = chart_layout(RATIOS)
    age, sex, ward = study.rows
    assert ward.at is None
    # from 0.25 to 8 are five doublings, and 1 is two of them from the left
    doubling = (age.high - sex.low) / 5
    assert 0 < sex.low < age.high < WIDTH
    for place, doublings in ((sex.at, 1), (study.nothing, 2), (age.at, 3), (sex.high, 2), (age.low, 1)):
        assert place == pytest.approx(sex.low + doublings * doubling, abs=0.2)
    assert [tick.text for tick in study.ticks] == ["0.5", "1", "2", "5"]


@pytest.mark.parametrize(
    ("low", "high", "ticks"),
    [(0.02, 50, "0.05 1 20"), (0.2, 10, "0.2 1 5"), (0.6, 1.9, "0.8 1 1.2"), (0.99, 1.01, "1")],
)
def test_the_axis_of_ratios_has_no_more_marks_than_there_is_room_for(low, high, ticks):
    drawn = Report("t", RATIOS.header, RATIOS.lines[1:2], [record("sex", 1.0, low, high)], picture="ratios")
    assert " ".join(tick.text for tick in chart_layout(drawn).ticks) == ticks


def test_very_wide_interval_is_clipped_at_the_edge_of_the_plot():
    wide = Report(
        RATIOS.title, RATIOS.header, RATIOS.lines[:1], [record("<b>age</b>", 2.0, 1e-9, 1e12)], picture="ratios"
    )
    (row,) = chart_layout(wide).rows
    assert 0 <= row.low < row.at < row.high <= WIDTH


def test_names_are_html_escaped():
    page = rendered(RATIOS)
    assert "&lt;b&gt;age&lt;/b&gt;" in page
    assert "<b>" not in page
    assert page.count("<svg") == 4  # three rows and the axis


def test_survival_curves_step_down_at_events_and_list_the_numbers_at_risk():
    steps = [("a", 5.0, 20, 0.9), ("a", 10.0, 18, 0.5), ("b", 10.0, 7, 1.0)]
    records = [
        {"group": group, "time": time, "at_risk": watched, "survival": share, "low": share - 0.1, "high": share}
        for group, time, watched, share in steps
    ]
    report = Report("t", ("", "5"), [("a", "0.9 (20)"), ("b", "1.0 (7)")], records, picture="curves")
    study = chart_layout(report)
    first, second = study.lines
    assert [tick.text for tick in study.ticks] == ["0", "2", "4", "6", "8", "10"]
    assert first.at_risk == (20, 20, 20, 18, 18, 18)
    assert second.at_risk == (7,) * 6
    heights = [float(corner.split()[1]) for corner in re.split("[ML]", first.path)[1:]]
    assert heights == sorted(heights)
    assert heights[0] == 10


def test_a_life_table_is_drawn_from_end_to_end_of_its_steps():
    steps = [("a", 10.0, 20, 18, 0.9), ("a", 30.0, 15, 10, 0.5), ("b", 10.0, 7, 7, 1.0)]
    records = [
        {
            "group": group,
            "time": time,
            "at_risk": begun,
            "watched": watched,
            "survival": share,
            "low": share,
            "high": share,
        }
        for group, time, begun, watched, share in steps
    ]
    study = chart_layout(Report("t", ("", "5"), [("a", "0.9 (18)"), ("b", "1.0 (7)")], records, picture="curves"))
    first, second = study.lines
    assert [tick.text for tick in study.ticks] == ["0", "10", "30"]
    assert first.at_risk == (20, 18, 10)
    assert second.at_risk == (7, 7, None)
    assert first.path == f"M52.0 10.0L{study.ticks[1].at} 32.4L{study.ticks[2].at} 122.0"


def test_importance_is_drawn_as_bars():
    report = Report(
        "t",
        ("", "importance"),
        [("x", "75 %"), ("y", "25 %")],
        [{"share": 0.75}, {"share": 0.25}],
        picture="importance",
    )
    assert [row.high for row in chart_layout(report).rows] == [WIDTH, WIDTH / 3]


def test_printed_table_lets_a_long_note_span_columns():
    lines = list(report_lines(RATIOS))
    assert lines[1:5] == [
        "            odds ratio  95 % interval       p",
        "<b>age</b>       2.000  0.500 to 8.000  0.500",
        "sex              0.500  0.250 to 1.000  0.050",
        "ward                 -  too few in it",
    ]
