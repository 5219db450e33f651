"""The test whether a model predicts a validator's labels, and what it changes in the payments."""

import numpy as np
import pytest
from separate_jobs import NAMES, separate_jobs

from fabric_fl.learning import DataError, NumpyTrainer, describe_mlp
from fabric_fl.scoring.label_test import Agreement, LabelTest, agreement

RANDOM = np.random.default_rng(0)
CLASSES = RANDOM.integers(3, size=60)
NUMBERS = RANDOM.normal(size=60)


@pytest.mark.parametrize(
    ("predictions", "labels", "targets"),
    [
        (RANDOM.normal(size=(60, 3)) + np.eye(3)[CLASSES], CLASSES, np.eye(3)[CLASSES]),
        (RANDOM.normal(size=(60, 3)) + np.eye(3)[CLASSES], np.eye(3)[CLASSES], np.eye(3)[CLASSES]),
        ((NUMBERS + RANDOM.normal(size=60))[:, None], NUMBERS, NUMBERS[:, None]),
    ],
    ids=["class numbers", "one-hot", "regression"],
)
def test_the_statistic_is_in_standard_deviations_of_shuffled_labels(predictions, labels, targets):
    random = np.random.default_rng(1)
    shuffled = [np.sum(predictions * random.permutation(targets)) for _ in range(4000)]

    deviations = (np.sum(predictions * targets) - np.mean(shuffled)) / np.std(shuffled)

    assert agreement(predictions, labels) == (pytest.approx(deviations, rel=0.04), 60)


@pytest.mark.parametrize(
    ("predictions", "labels"),
    [
        (NUMBERS[:29], NUMBERS[:29]),
        (NUMBERS, np.arange(60) < 14),
        (np.ones(60), NUMBERS),
        (np.full(60, np.nan), NUMBERS),
        (RANDOM.normal(size=(60, 4, 3)), RANDOM.integers(3, size=(60, 4))),
    ],
    ids=["few records", "rare outcome", "constant model", "NaN", "sequences"],
)
def test_some_records_allow_no_test(predictions, labels):
    assert agreement(predictions, labels) is None


@pytest.mark.parametrize(
    ("deviations", "records", "verdicts"),
    [
        ((0.5, 2, 3.6, -1), 100, [False, None, True, True]),
        ((0.5, 3.6, -1), 10_000, [False, None, None]),
        ((0.5,), 36, [None]),
    ],
)
def test_labels_fail_only_if_they_miss_a_clear_correlation_and_no_model_has_beaten_chance(
    deviations, records, verdicts
):
    test = LabelTest()

    assert [test.verdict(Agreement(each, records)) for each in deviations] == verdicts


def patients(seed, *, shift=0.0, is_shuffled=False):
    random = np.random.default_rng(seed)
    x = random.normal(size=(500, 5))
    y = random.random(500) < 1 / (1 + np.exp(0.3 + shift - x @ [0.9, 0.7, 1.0, 0.4, 0.0]))
    return x.astype("float32"), (random.permutation(y) if is_shuffled else y).astype(int)


@pytest.mark.parametrize(("masking", "is_tested"), [(False, True), (True, True), (False, False)])
def test_shuffled_labels_lose_the_doubt_and_a_rarer_outcome_keeps_it(tmp_path, monkeypatch, masking, is_tested):
    def no_predictions(*_):
        raise DataError("a custom loss has no predictions", code="FL-DATA-HOLDOUT")

    if not is_tested:
        monkeypatch.setattr(NumpyTrainer, "holdout_answers", no_predictions)
    tables = dict(
        zip(NAMES, (patients(0, shift=1.5), patients(1), patients(2), patients(3, is_shuffled=True)), strict=True)
    )
    model = describe_mlp([5, 32, 2], "sparse_categorical_crossentropy")
    scoring = {"rule": "merit"} | ({"exchange": 1} if masking else {})
    with separate_jobs(tmp_path, tokens=10_000) as jobs:
        jobs.create("t", model, rounds=6, budget=4000, masking=masking, learning_rate=0.1, scoring=scoring)

        assert jobs.run("t", tables, **{name: {"model": None, "fit": None, "holdout": 0.2} for name in NAMES}) == {}

        scores = jobs.creator.result("t").scores
    paid = {name: (score.payment - score.checking) / 750 for name, score in scores.items()}
    # The first model is so bad that even the shuffled labels improve it, half as much as the others.
    assert paid["West"] < 0.6 if is_tested else paid["West"] > 0.9
    assert paid["North"] > 0.8
    assert scores["West"].contribution is not None
