"""The time axis of survival curves has one unit, and few points are explained."""

import pytest

from fabric_fl.analyses.findings import Curves, Time
from fabric_fl.web.charts.analysis_charts import _few_points_note, _time_axis_labels


def after(*months):
    said = [(each // 12, "years") if each % 12 == 0 else (each, "months") for each in months]
    return (Time(0, 0, "days"), *(Time(int(each * 30.4375), *it) for each, it in zip(months, said, strict=True)))


@pytest.mark.parametrize(
    ("times", "horizon", "labels"),
    [
        (after(12, 24, 42), None, ["0", "12", "24", "42 months"]),
        (after(12, 24, 42), 2, ["0", "1", "2", "3.5 years"]),
        (after(12), 1, ["0", "1 year"]),
    ],
)
def test_the_time_axis_has_one_unit(times, horizon, labels):
    assert list(_time_axis_labels(times, horizon and times[horizon]).values()) == labels


def test_resolution_note_appears_only_for_curves_with_few_points():
    assert "only two times" in _few_points_note(Curves(after(6, 12), ()), 10)
    assert _few_points_note(Curves(after(*range(1, 20)), ()), 10) == ""
