"""What is said about a rounded figure is true of what the validators measured."""

from statistics import fmean, median_low
from types import SimpleNamespace

from hypothesis import given
from hypothesis import strategies as st

from fabric_fl.aggregation.millionths import encode_metrics, metric_values
from fabric_fl.reporting.history import Figures, RoundMetrics
from fabric_fl.reporting.metric_rounding import EXACT, Rounding
from fabric_fl.reporting.model_quality import outcome
from fabric_fl.scoring.rounding import rounded_metrics

MASKED = SimpleNamespace(data=None, unit=None, masking=SimpleNamespace(v=2), stop=SimpleNamespace(metric="f1"))
COUNTS = st.none() | st.integers(10, 10**6)


def published(*validators):
    """Return a round's metrics from each validator's measured accuracy and number of held-out records."""
    figures = [
        metric_values(rounded_metrics(encode_metrics({"accuracy": value}), count)) for value, count in validators
    ]
    median = {"accuracy": median_low(own["accuracy"] for own in figures)}
    return RoundMetrics(median, {str(place): Figures(own, None) for place, own in enumerate(figures)})


@given(st.lists(st.tuples(st.floats(0, 1), COUNTS), min_size=1, max_size=6))
def test_the_measured_median_and_mean_are_within_half_the_stated_step(validators):
    measured, values = published(*validators), [value for value, _ in validators]

    most = Rounding.of(MASKED, [measured]).step / 2 + 1e-6

    assert abs(measured.median["accuracy"] - median_low(values)) <= most
    assert abs(fmean(own.metrics["accuracy"] for own in measured.validators.values()) - fmean(values)) <= most


def test_the_step_is_the_coarsest_that_any_validators_figures_allow():
    first, second = published((0.8, 1000), (0.81, 150)), published((0.86, 1000), (0.84, 150))

    # 1,000 records give steps of 0.02, and 150 give 0.05. That 0.8 is a multiple of these does not show it.
    assert [Rounding.of(MASKED, rounds).step for rounds in ([], [first], [first, second])] == [0.2, 0.2, 0.05]


def test_a_figure_has_only_its_own_digits_and_the_metric_of_stop_is_exact():
    coarse, fine = Rounding(0.2, "f1"), Rounding(0.02)
    figures = [("auc", 1.0), ("auc", 0.85), ("loss", 0.5), ("loss", 123.0), ("f1", 0.5)]

    assert [coarse.text(*figure) for figure in figures] == ["≈1.0", "≈0.85", "0.500", "123", "0.5000"]
    assert (fine.text("auc", 0.8), EXACT.text("auc", 0.8)) == ("≈0.80", "0.8000")
    assert coarse.note(["loss", "f1", "auc"]).endswith(": auc to steps of up to 0.2, so ±0.1; loss to three digits.")
    assert coarse.note(["f1"]) == EXACT.note(["auc"]) == ""


def test_sentences_give_the_range_of_a_rounded_proportion():
    sentences = [
        outcome("own", None, {1: metrics}, Rounding(0.2)).sentence
        for metrics in ({"accuracy": 10**6}, {"auc": 800_000}, {"loss": 12_300_000})
    ]

    assert sentences == [
        "The global model is right for between 90 and 100 of 100 examples.",
        "The global model's auc is between 0.7 and 0.9.",
        "The global model's loss is 12.3.",
    ]
