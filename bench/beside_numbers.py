"""Extract the statistics from fabric-fl's analysis results and journal tables, to compare them with R's.

The statistics get the names that `beside_r.R` uses.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np

from fabric_fl.analyses.findings import Comparison, Findings
from fabric_fl.analyses.report import Report
from fabric_fl.web.paper import Paper

Numbers = Iterator[tuple[str, Any]]
"""Each name with a number or a list of them. None stands for a number that is not shown, and a slice for a range."""

_COMPARED_ELSEWHERE = ("time_p", "auc", "standardised", "difference", "link_p")
_NO_RESULTS = ("step", "horizon")


def of_regression(paper: Paper, report: Report) -> Numbers:
    """Yield (name, values) for each statistic that fabric-fl reports for a regression, to compare it with R's.

    The statistics come from the tables that are exported for a journal (`paper`), and from the analysis's `report`.
    """
    findings, tables = _require_findings(report), {table.name: table for table in paper.tables}
    rows = [row for row in tables["ratios"].records if row["term"] != "intercept"]
    yield "ratios", [_per_unit(row, _estimate_field_name(row), "low", "high") for row in rows]
    yield "unadjusted", [_per_unit(row, "crude", "crude_low", "crude_high") for row in rows]
    yield "errors", [row["standard_error"] / row["per"] for row in rows]
    for name, column in (("p", "p"), ("unadjusted_p", "crude_p"), ("organisations_p", "organisations_p")):
        yield name, [row[column] for row in rows]
    yield "intercept", next((row["coefficient"] for row in report.records if row["term"] == "intercept"), None)
    per = np.array([row["per"] for row in rows])
    yield "covariance", np.array(paper.covariance) / np.outer(per, per) if paper.covariance else None
    available, *_, analysed = (int(_numbers_in_text(number)[0]) for _, number in tables["flow"].rows)
    yield "flow", [available - analysed, analysed]
    yield "people", [number for _, text in tables["people"].rows for number in _numbers_in_text(text)]
    yield from (fact for fact in report.facts.items() if not fact[0].startswith((*_COMPARED_ELSEWHERE, *_NO_RESULTS)))
    yield "time_p", [p for name, p in report.facts.items() if name.startswith("time_p")]
    yield from ((name, [getattr(each, name) for each in findings.columns]) for name in ("holm_p", "vif", "changes_p"))
    yield "link_p", findings.link_p
    yield "robust_joint_p", findings.joint_p if findings.is_robust else None
    yield from _comparison_numbers("", findings.comparison)
    yield "curves", findings.curves and [curve.survival[1:] for curve in findings.curves.curves]
    if prediction := findings.prediction:
        yield "auc", prediction.auc and [prediction.auc.value, prediction.auc.low, prediction.auc.high]
        yield "predictions", [prediction.low, prediction.high]
        yield "calibration", [[each.expected, each.observed] for each in prediction.calibration]


def of_subgroups(report: Report) -> Numbers:
    """Yield (name, values) pairs of fabric-fl's subgroup effects and interaction p-value, to be checked against R."""
    subgroups, rows = _require_findings(report).subgroups, (row for row in report.records if " where " in row["term"])
    assert subgroups is not None
    yield "interaction_p", subgroups.interaction_p
    for level, (row, (_, comparison)) in enumerate(zip(rows, subgroups.comparisons, strict=True)):
        yield f"subgroup_{level}_ratios", _per_unit(row, _estimate_field_name(row), "low", "high")
        yield from _comparison_numbers(f"subgroup_{level}_", comparison)


def of_curves(report: Report) -> Numbers:
    """Yield (name, values) for a survival analysis's curves and log-rank test, to compare them with R's."""
    findings = _require_findings(report)
    yield "log_rank", [report.facts[name] for name in ("log_rank", "log_rank_p", "records", "events")]
    yield from _comparison_numbers("survival_", findings.comparison)
    yield from _comparison_numbers("mean_time_", findings.curves and findings.curves.mean_time)
    for name, column in (("curves", "survival"), ("at_risk", "watched"), ("events", "events")):
        yield f"survival_{name}", [row[column] for row in report.records]
    yield "survival_medians", [_parse_range(line[-1]) for line in report.lines]


def of_table_1(paper: Paper, columns: Sequence[str]) -> Numbers:
    """Yield (name, values) for a paper's Table 1 of baseline characteristics, to compare them with R's."""
    (table,) = (table for table in paper.tables if table.name.startswith("summary-"))
    yield "group_sizes", [int(_numbers_in_text(heading)[-1]) for heading in table.header[1:3]]
    note = next((note for note in table.notes if "missing" in note), "")
    for name in columns:
        rows = [row for row in table.records if row["term"].partition(":")[0] == name]
        lacking = re.search(rf"{name} ([\d,]*\d)", note)
        yield f"table_{name}_missing", int(lacking[1].replace(",", "")) if lacking else 0 if note else None
        parts = ("people", "share", "p") if name == "y" else ("people", "mean", "deviation", "p")
        yield f"table_{name}", [[row[part] for part in parts] for row in rows]
        yield f"table_{name}_quartiles", [[row["lower_quartile"], row["median"], row["upper_quartile"]] for row in rows]
        yield f"table_{name}_rank_p", rows[0]["rank_p"]


def times_of(report: Report) -> dict[str, Any] | None:
    """Return what R needs to reproduce an analysis's survival curves; None if the analysis has none.

    The dict has the curves' time points (`times`), the time at which groups are compared (`horizon`), and the number of
    `people`.
    """
    findings = _require_findings(report)
    if findings.curves is None or findings.comparison is None or findings.horizon is None:
        return None
    times = [time.value for time in findings.curves.times[1:]]
    return {"times": times, "horizon": findings.horizon.value, "people": findings.comparison.people}


def _require_findings(report: Report) -> Findings:
    """Return `report.findings`, an analysis's estimates and tests as structured data; assert that it is not None."""
    assert report.findings is not None, report.title
    return report.findings


def _numbers_in_text(text: str) -> list[str]:
    """Return the numbers in a table cell's text as strings, so that their printed decimals are kept."""
    return re.findall(r"-?\d[\d.]*", text.replace(",", ""))


def _parse_range(text: str) -> slice:
    """Parse a printed range such as "10 to 20" or "over 20" into a slice of floats."""
    first, _, last = text.removeprefix("over ").partition(" to ")
    return slice(float(first), float(last or "inf"))


def _estimate_field_name(row: Any) -> str:
    """Return which field of a regression's result row holds its estimate: "ratio" if present, else "coefficient"."""
    return "coefficient" if row["ratio"] is None else "ratio"


def _per_unit(row: Any, *names: str) -> list[float]:
    """Return the named fields of a regression's result row as effects per one unit of the predictor.

    The row reports effects per `row["per"]` units, such as per 10 years. Coefficients are divided by that number, and
    ratios are raised to its inverse.
    """
    return [row[name] / row["per"] if row["ratio"] is None else row[name] ** (1 / row["per"]) for name in names]


def _comparison_numbers(prefix: str, comparison: Comparison | None) -> Numbers:
    """Yield (name, values) pairs for a comparison of two groups' risks, so that they can be checked against R's.

    The pairs hold the two risks and their difference, the standard errors of these, and the log risk ratio with its
    confidence limits. Each name starts with `prefix`.
    """
    if comparison is None or comparison.difference is None:
        return
    estimates, ratio = [*(group.estimate for group in comparison.groups), comparison.difference], comparison.ratio
    yield f"{prefix}risks", [each.value for each in estimates]
    yield f"{prefix}risk_errors", [each.error for each in estimates]
    yield f"{prefix}risk_ratio", ratio and [end and math.log(end) for end in (ratio.value, ratio.low, ratio.high)]
