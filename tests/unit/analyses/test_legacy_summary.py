"""Means, deviations and correlations, compared with those of pandas."""

import numpy as np
import pandas as pd
import pytest
from studies import example, pooled, run

from fabric_fl.analyses.legacy.summary import Summary
from fabric_fl.analyses.regression.design_matrix import in_units


def test_a_summary_is_that_of_the_pooled_table():
    terms, tables = example("bank")
    study = Summary("summary", {"organisations": 4}, terms)
    model, _ = run(study, tables)
    records = pooled(study, tables)
    frame = pd.DataFrame(
        {
            factor.name: np.where(
                records.given(factor.column.name), in_units(factor.column, records.values[factor.column.name]), np.nan
            )
            for factor in study.factors
        }
    )
    table = pd.DataFrame(study.report(model).records).set_index("term")
    np.testing.assert_allclose(table["mean"], frame.mean(), rtol=1e-11)
    np.testing.assert_allclose(table["deviation"], frame.std(), rtol=1e-11)
    assert table["known"].tolist() == frame.count().tolist()
    correlations = table[[f"r {name}" for name in frame.columns]].to_numpy()
    np.testing.assert_allclose(correlations, frame.corr().to_numpy(), atol=1e-11)


def test_summary_reports_category_levels_as_proportions():
    terms, tables = example("city")
    study = Summary("summary", {"organisations": 4, "columns": ["weekday", "tip"]}, terms)
    model, _ = run(study, tables)
    report = study.report(model)
    shares = [record["mean"] for record in report.records if record["term"].startswith("weekday")]
    assert sum(shares) == pytest.approx(1)
    assert report.header[-1] == "correlation with tip: yes"
