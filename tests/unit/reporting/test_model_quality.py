"""The sentence about a model's quality, worked out by hand from the counts and metrics below."""

from scenes import COUNTS, SCHEMA

from fabric_fl.aggregation.millionths import CAP
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.text.headline import prediction_headline
from fabric_fl.data import DataSpec
from fabric_fl.data.schema import Number, Schema, YesNo
from fabric_fl.reporting.model_quality import baseline_metrics, decimals, outcome

DATA = DataSpec(SCHEMA, COUNTS, "heart-data").to_text()  # 355 of 500 said no
PATIENTS = 42


def measured(accuracy: float, loss: float, patients: int = PATIENTS) -> dict[str, int]:
    return {"accuracy": round(accuracy * 1e6), "loss": round(loss * 1e6), "num_examples": patients * 10**6}


def told(settled, data=DATA, loss="binary_crossentropy") -> str:
    return outcome(loss, data, settled).sentence


def test_accuracy_is_stated_per_100_records_without_a_baseline_from_other_records():
    assert told({1: measured(0.62, 0.7), 2: measured(0.857, 0.4)}) == "The global model is right for 86 of 100 records."
    assert told({1: measured(0.76, 0.5, 10_000)}) == "The global model is right for 76.0 of 100 records."


def test_the_best_model_is_the_newest_with_the_lowest_loss():
    summary = outcome(
        "binary_crossentropy", DATA, {3: measured(0.9, 0.3), 4: measured(0.8, 0.3), 5: measured(0.9, 0.4)}
    )

    assert (summary.best, summary.last, summary.newest, summary.examples) == (4, 5, 0.9, PATIENTS)
    assert summary.sentence.startswith("The global model is right for 80 of 100 records")  # it is the one to use


def test_only_the_auc_of_a_constant_is_the_same_on_all_records():
    assert baseline_metrics("binary_crossentropy") == {"auc": 0.5}
    assert baseline_metrics("mean_squared_error") == {}


def test_regression_error_is_stated_in_the_outcomes_unit():
    # half of 200 births at 2,000 g and half at 4,000 g: 1,000 g from their mean
    weight = Number(name="weight", low="0", high="6400", unit="g")
    counts = [0] * 64
    counts[19] = counts[39] = 100  # cells of 100 g, whose middles are 1,950 and 3,950
    schema = Schema((weight, YesNo(name="first_child")), "weight")
    terms = DataSpec(schema, {"weight": (0, *counts), "first_child": (0, 100, 100)}, "births-data")
    loss = {"loss": 250_000, "num_examples": 30 * 10**6}

    assert told({1: loss}, terms.to_text(), "mean_squared_error") == "The global model is typically off by 500 g."
    benefit = Report("", (), (), ({},), {"records": 100.0, "common": 25.0, "guess": 64.0, "right_common": 0.0})
    assert prediction_headline(terms, outcome("mean_squared_error", terms.to_text(), {1: loss}), benefit).sentence == (
        "The model is typically off by 500 g; always giving each organisation's average is off by 800 g."
    )
    assert told({1: {"loss": -250_000}}, terms.to_text(), "own") == "The global model's loss is -0.250."


def test_quality_without_initial_counts_has_no_baseline():
    assert told({1: measured(0.9, 0.3)}, None) == "The global model is right for 90 of 100 examples."
    assert told({1: {"accuracy": 900_000}}, None) == "The global model is right for about 90 of 100 examples."
    assert told({1: {"loss": 250_000}}, None) == "The global model's loss is 0.250."
    assert told({1: {"loss": 250_000}}, "{broken") == "The global model's loss is 0.250."
    assert outcome("binary_crossentropy", None, {}) is None


def test_capped_loss_is_reported_as_diverged():
    assert "diverged" in told({1: {"loss": CAP}}, None)
    assert "diverged" not in told({1: {"loss": -CAP}}, None)


def test_more_records_carry_more_decimals():
    assert [decimals(count) for count in (None, 0, 38, 9_999, 10_000, 10**6)] == [3, 2, 2, 2, 3, 4]
