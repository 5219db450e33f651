"""Boosted trees from histograms, compared with XGBoost on the same bins."""

import json

import committedstudy
import numpy as np
import pytest
from studies import committed, example, pooled, run

from fabric_fl.analyses.boosting.trees import BITS, FINE, Trees, without_privacy
from fabric_fl.analyses.boosting.xgboost import to_xgboost
from fabric_fl.analyses.errors import StudyError

pytestmark = pytest.mark.filterwarnings("ignore")


def grown(trade, trees=100, **options):
    terms, tables = example(trade)
    tables = [table.take(table.complete()) for table in tables]
    study = Trees("trees", {"organisations": 4, "trees": trees, **options}, without_privacy(terms))
    return study, tables, run(study, tables)[0]


@pytest.fixture(scope="module")
def loans():
    return grown("bank")


def margins(study, model, records):
    return (study.start + study.margins(study.grown(model), study.binned(records))) * 2.0**-BITS


def test_a_hundred_trees_are_those_of_xgboost_on_the_same_bins(loans):
    import xgboost

    study, tables, model = loans
    records = pooled(study, tables)
    bins = study.binned(records).T.astype(float)
    options = {"eta": 0.3, "max_depth": 2, "lambda": 1, "min_child_weight": 0, "tree_method": "exact"}
    options |= {"objective": "binary:logistic", "base_score": float(1 / (1 + np.exp(-study.start * 2.0**-BITS)))}
    other = xgboost.train(options, xgboost.DMatrix(bins, study.answers(records)), 100)
    expected = other.predict(xgboost.DMatrix(bins), output_margin=True)
    assert np.abs(margins(study, model, records) - expected).max() < 2e-5


def test_exported_statistics_are_those_of_xgboost_on_the_same_bins():
    import xgboost

    study, tables, model = grown("bank", trees=3, depth=3, v=FINE)
    records = pooled(study, tables)
    options = {"eta": 0.3, "max_depth": 3, "lambda": 1, "min_child_weight": 0, "tree_method": "exact"}
    options |= {"objective": "binary:logistic", "base_score": float(1 / (1 + np.exp(-study.start * 2.0**-BITS)))}
    other = xgboost.train(options, xgboost.DMatrix(study.binned(records).T.astype(float), study.answers(records)), 3)
    ours, theirs = (
        json.loads(text)["learner"]["gradient_booster"]["model"]["trees"]
        for text in (to_xgboost(study, study.grown(model)), other.save_raw("json"))
    )
    for tree, expected in zip(ours, theirs, strict=True):
        for name in ("left_children", "right_children", "split_indices", "sum_hessian", "loss_changes"):
            assert tree[name] == pytest.approx(expected[name], abs=0.01), name


def test_the_same_records_dealt_to_other_organisations_grow_the_same_trees(loans):
    study, tables, model = loans
    records = pooled(study, tables)
    owner = np.random.default_rng(1).integers(0, 4, len(records))
    fewer = Trees("trees", {"organisations": 4, "trees": 20}, study.terms)
    other, _ = run(fewer, [records.take(owner == site) for site in range(4)])
    assert np.array_equal(fewer.grown(other).splits, study.grown(model).splits[:20])
    assert np.array_equal(fewer.grown(other).leaves, study.grown(model).leaves[:20])


@pytest.mark.parametrize(("trade", "close"), [("bank", 0.01), ("city", 0.02)])
def test_trees_with_privacy_are_as_good_as_those_without(trade, close):
    from sklearn.metrics import roc_auc_score

    terms, tables = example(trade)
    tables = [table.take(table.complete()) for table in tables]
    generator = np.random.default_rng(5)
    kept = [generator.random(len(table)) < 0.25 for table in tables]
    quality = []
    for told in (terms, without_privacy(terms)):
        study = Trees("trees", {"organisations": 4}, told)
        model, _ = run(study, [table.take(~held) for table, held in zip(tables, kept, strict=True)])
        test = pooled(study, [table.take(held) for table, held in zip(tables, kept, strict=True)])
        quality.append(roc_auc_score(study.answers(test), study.predictions(model, test)))
    assert abs(quality[0] - quality[1]) < close
    assert min(quality) > {"bank": 0.8, "city": 0.6}[trade]


def test_no_histogram_bin_has_fewer_records_than_the_schema_allows():
    terms, tables = example("bank")
    study = Trees("trees", {"organisations": 4, "trees": 3}, terms)
    used = [study.usable(table) for table in tables]
    model = None
    for number in range(study.rounds):
        for table in used:
            histograms = study.totals(table, model)[study._grown_count :].reshape(study._histogram_shape)
            counts = histograms[..., 2]
            assert counts[counts > 0].min() >= 10
            assert set(counts[0].sum(axis=1).tolist()) == {int(counts[0, 0].sum())}  # nobody is lost
        model = committed([study] * 4, used, model, number)


def test_trees_that_the_organisations_wrote_differently_are_rejected(loans):
    study, _, model = loans
    changed = model.copy()
    changed[4] += 0.25  # one of four organisations has another split
    with pytest.raises(StudyError, match="did not write the same trees") as refused:
        study.grown(changed)
    assert refused.value.code == "FL-MODEL-TREES"


def test_trees_predict_single_records_and_report_column_importance(loans):
    study, tables, model = loans
    records = pooled(study, tables)
    record = next(records.records())
    del record["default"]
    (yes,) = study.outputs(model, study.terms.table_of(record, study.needed))["yes"]
    assert yes == pytest.approx(study.predictions(model, records)[0])
    (yes,) = study.outputs(model, study.terms.table_of({"age": 40}, study.needed))["yes"]  # all else is missing
    assert 0 < yes < 1
    report = study.report(model)
    assert sum(record["share"] for record in report.records) == pytest.approx(1)
    assert report.records[0]["column"] == "seniority"


def test_scorecard_reports_the_number_of_people_analysed():
    study, model = committedstudy.study("trees", trees=2, depth=1)

    assert study.report(model).flow.analysed == 900


def test_trees_of_depth_one_are_a_scorecard():
    study, tables, model = grown("bank", trees=30, depth=1)
    records = pooled(study, tables)
    report = study.report(model)
    card = {}
    for row in report.records:
        card.setdefault(row["column"], []).append(row)
    (base,) = card.pop(None)
    for index in range(0, len(records), 97):
        points = base["adds"]
        for name, rows in card.items():
            known = bool(records.given(name)[index])
            value = float(records.values[name][index]) if known else None
            unknown = [row for row in rows if row["term"].endswith("not known")]
            if name == "records":
                points += rows[0]["adds"] * value
            elif not known and unknown:
                points += unknown[0]["adds"]
            else:  # a missing value that has no row of its own counts as the lowest
                value = -1.0 if value is None else value
                ranges = [row for row in rows if row not in unknown]
                (row,) = [
                    row
                    for row in ranges
                    if (row["from"] is None or value >= row["from"]) and (row["to"] is None or value <= row["to"])
                ]
                points += row["adds"]
        odds = 2 ** (points / 20)
        assert odds / (1 + odds) == pytest.approx(study.predictions(model, records)[index], rel=1e-9)
    assert report.header == ("", "points")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"trees": 0}, "trees is 0; expected a whole number from 1 to 1000"),
        ({"columns": ["x"]}, "trees cannot learn from x"),
        ({"trees": 1000, "depth": 8, "bins": 65, "rate": 1}, "these trees are too large"),
    ],
)
def test_trees_reject_invalid_options(loans, options, message):
    with pytest.raises(StudyError) as refused:
        Trees("trees", {"organisations": 4} | options, loans[0].terms)
    assert message in refused.value.message
