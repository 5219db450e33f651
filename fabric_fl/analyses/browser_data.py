"""Export the metadata that a browser needs to recompute an analysis's results from the published totals.

The script that does so is `static/recompute.js`.

The metadata describes the layout of the totals, such as the names and scales of columns, and includes the published
table for comparison. The browser computes every result in that table again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from fabric_fl.analyses.boosting.trees import BITS, Trees
from fabric_fl.analyses.computation import Model, Study
from fabric_fl.analyses.descriptive.summary import Description
from fabric_fl.analyses.descriptive.summary_table import summed_rows
from fabric_fl.analyses.legacy.regression import Regression
from fabric_fl.analyses.legacy.summary import Summary
from fabric_fl.analyses.legacy.survival import Survival
from fabric_fl.analyses.regression.client import FederatedRegression
from fabric_fl.analyses.regression.coefficient_table import baseline
from fabric_fl.analyses.regression.diagnostics import tested_columns
from fabric_fl.analyses.regression.extra_sums import Additions
from fabric_fl.analyses.regression.fit import fit_of
from fabric_fl.analyses.regression.likelihood import LINEAR
from fabric_fl.analyses.regression.stages import Known, Stages
from fabric_fl.analyses.regression.standardised_means import LinearMeans
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.survival.kaplanmeier import names_of
from fabric_fl.analyses.survival.lifetable import LifeTable
from fabric_fl.analyses.survival.pooled_km import Curves
from fabric_fl.analyses.survival.standardised_curves import StandardisedCurves
from fabric_fl.analyses.survival.weighted_km import WeightedCurves
from fabric_fl.data.schema import Number

GIVEN = ("per", "from", "to")
"""The fields of a result row that describe the row, and do not follow from the totals."""


def recomputation_metadata(study: Study, model: Model, report: Report) -> dict[str, Any] | None:
    """Return the JSON data with which a browser script recomputes, and so verifies, an analysis's published results.

    The data describes how the sums in the committed model are laid out, and includes the published rows. The result is
    None for an analysis that a plug-in adds, and for a report without table rows.

    Args:
        study: The analysis.
        model: The committed model.
        report: The model's published report.
    """
    describe = next((make for kind, make in _DESCRIBERS.items() if isinstance(study, kind)), None)
    if describe is None or not report.records:
        return None
    common = {"kind": study.kind, "organisations": study.organisations, "width": study.width, "length": 0}
    published = {"records": list(report.records), "facts": dict(report.facts), "given": GIVEN}
    return common | describe(study, model, report) | published


def _legacy_regression_metadata(study: Regression, _model: Model, report: Report) -> dict[str, Any]:
    center, scale = _scaling(study)
    return {
        "how": "regression",
        "rows": [{"per": record["per"], "told": record["why"] is None} for record in report.records],
        "units": (study.predictors.in_units() * scale).tolist(),
        "center": center,
        "scale": scale,
        "penalty": study.penalty,
        "robust": study.robust,
        "timed": study.time is not None,
    }


def _regression_metadata(study: FederatedRegression, model: Model, report: Report) -> dict[str, Any]:
    """Return a regression's layout, scaling and contrasts, for the script that verifies its results in a browser."""
    fit = fit_of(study, model)
    records = [record for record in report.records if record["term"] != "intercept"]
    rows = [
        {
            "per": record["per"],
            "told": record["why"] is None,
            "alike": record["answers"] is not None,
            "form": row.form.tolist(),
            "crude": study.crude_row(row).tolist(),
        }
        for record, row in zip(records, fit.rows, strict=True)
    ]
    return {
        "how": "rounds",
        "rows": rows,
        "length": study.length,
        "columns": study.columns,
        "common": study.common,
        "levels": study.levels,
        "base": baseline(study, fit).tolist(),
        "center": study.center,
        "scale": study.scale,
        "penalty": study.penalty,
        "robust": study.is_robust(fit.state),
        "examined": study.has_diagnostics,
        "read": len(study.table_columns),
        "alone": study.univariable.blocks,
        "tested": list(tested_columns(study, fit)),
        "room": study.max_fit_totals,
        "stages": _stage_layouts(study.stages),
        "compared": _comparison_metadata(Additions(study, fit.state), fit.known, report),
    }


def _stage_layouts(stages: Stages) -> list[list[tuple[str, int]]]:
    """Return the (name, length) of each array that organisations sum, as one list per round of collection."""
    return [list(stage.items()) for stage in stages.stages]


def _comparison_metadata(additions: Additions, known: Known, report: Report) -> dict[str, Any] | None:
    """Return the names and layout of a report's standardised risks or means, for the script that verifies them.

    The script runs in a browser, and recomputes them from the committed model. The result is None if the report has no
    such values.
    """
    about, risks, mix = additions.about, additions.risks, additions.standardised_curves
    names = [name for name in report.facts if name.startswith("standardised ")]
    if about is None or not names:
        return None
    if mix is not None:
        return {"names": names, **_time_grid_metadata(mix, known)}
    if risks is not None:
        return {"names": names, "sets": risks.sets}
    means = LinearMeans(additions.study, additions.state)
    return {"names": names, "forms": [means.form({about.name: setting}).tolist() for setting in about.settings]}


def _time_grid_metadata(mix: StandardisedCurves, known: Known) -> dict[str, Any]:
    """Return the time points of standardised survival curves, for the script that recomputes them in a browser.

    The dict has all candidate times (`grid`), the indices of those that are published (`ends`) and of the time at which
    risks are compared (`horizon`), and the name of the array that holds the variances (`squares`).
    """
    steps, grid = mix.steps(known), [time.value for time in mix.timeline.times]
    squares = "adjusted squares" if mix.uses_model else "curve squares"
    return {"grid": grid, "ends": steps.ends, "horizon": steps.horizon, "squares": squares}


def _weighted_curves_metadata(study: WeightedCurves, model: Model, _report: Report) -> dict[str, Any]:
    """Return the layout and time grid of weighted Kaplan-Meier curves, for verification in a browser."""
    known = study.known(model)
    mix = study.mix(known)
    layout = {"length": study.length, "stages": _stage_layouts(study.stages), "groups": mix.compared.groups}
    return {"how": "weighted", **layout, **_time_grid_metadata(mix, known)}


def _legacy_survival_metadata(study: Survival, _model: Model, _report: Report) -> dict[str, Any]:
    return {"how": "curves", "groups": study.groups, "steps": study.steps, "step": study.step}


def _pooled_curves_metadata(study: Curves, model: Model, report: Report) -> dict[str, Any]:
    return {**_legacy_survival_metadata(study.counted_by(model), model, report), "length": study.length}


def _life_table_metadata(study: LifeTable, model: Model, _report: Report) -> dict[str, Any]:
    shared_state, _ = study.unpack_model(model)
    ends = study.borders[study.steps(shared_state) + 1] / 10.0**study.time.decimals
    return {
        "how": "lifetable",
        "length": study.length,
        "groups": len(names_of(study.compared(shared_state))),
        "ends": ends.tolist(),
    }


def _legacy_summary_metadata(study: Summary, _model: Model, _report: Report) -> dict[str, Any]:
    rows = [
        {"term": factor.name, "place": place, "sign": 1, "gap": None, "base": None}
        | {"center": factor.center, "scale": factor.scale}
        for place, factor in enumerate(study.factors)
    ]
    return {"how": "summary", "columns": len(rows), "rows": rows}


def _summary_metadata(study: Description, model: Model, _report: Report) -> dict[str, Any]:
    """Return the layout of the sums behind summary statistics, for the script that verifies them in a browser."""
    return {
        "how": "summary",
        "length": study.length,
        "columns": len(study.design),
        "rows": summed_rows(study.counted(study.unpack_model(model)[0])),
    }


def _trees_metadata(study: Trees, model: Model, report: Report) -> dict[str, Any]:
    """Return the hyperparameters and features of boosted trees, for the script that verifies them in a browser."""
    layout: dict[str, Any] = {name: getattr(study, name) for name in ("trees", "depth", "bins", "rate", "penalty")}
    layout |= {
        "how": "trees",
        "statistics": study.statistics_count,
        "least": study.terms.schema.least,
        "features": [each.column.name for each in study.features],
    }
    if study.depth > 1:
        return layout | {"rows": [record["column"] for record in report.records]}
    scorecard = study.scorecard(study.grown(model))
    numbers = [feature.is_number for feature in study.features]
    return layout | {
        "rows": [None, *scorecard.places()],
        "numbers": numbers,
        "start": study.start * 2.0**-BITS,
        "center": scorecard.center,
        "scale": scorecard.scale,
    }


def _scaling(study: Study) -> tuple[float, float]:
    """Return the centre and scale of a linear regression's outcome; 0 and 1 for other kinds."""
    if study.kind != LINEAR or not isinstance(study.target, Number):
        return 0.0, 1.0
    center, scale = map(float, study.terms.scaling[study.target.name])
    return center, scale


_DESCRIBERS: Mapping[type[Study], Callable[..., dict[str, Any]]] = {
    Regression: _legacy_regression_metadata,
    FederatedRegression: _regression_metadata,
    Survival: _legacy_survival_metadata,
    Curves: _pooled_curves_metadata,
    LifeTable: _life_table_metadata,
    WeightedCurves: _weighted_curves_metadata,
    Summary: _legacy_summary_metadata,
    Description: _summary_metadata,
    Trees: _trees_metadata,
}
