"""Results of a custom trainer: every usable form is accepted, and any other gets a clear error."""

import logging
import re
from types import SimpleNamespace

import numpy as np
import pytest
from logged import warning_texts

from fabric_fl.aggregation import BlobError, ModelBlob, Tensors
from fabric_fl.learning import DataError, TrainingTask, TrainResult
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.trainer_checks import (
    check_trainer_outputs,
    evaluate_and_validate,
    require_count,
    train_and_validate,
    validate_gradient,
    validate_predictions,
)

COEF, INTERCEPT = np.array([[1.0, 2.0, 3.0]]), np.array([4.0])
MODEL = ModelBlob(Tensors.in_order([("coef", np.zeros((1, 3), np.float32)), ("intercept", np.zeros(1, np.float32))]))
TASK = TrainingTask("own", "{}", "log_loss", "sgd", "0.1", 1, 16, max_examples=100, id="heart")


class Own:
    """Return what the test has set."""

    def __init__(self, answer):
        self.answer = answer

    def train(self, _task, _model, _seed):
        return self.answer() if callable(self.answer) else self.answer

    def evaluate(self, _task, _model):
        return self.answer() if callable(self.answer) else self.answer


def changed(answer):
    return train_and_validate(Own(answer), TASK, MODEL, 1)


@pytest.mark.parametrize(
    "delta",
    [
        [COEF, INTERCEPT],
        (COEF.tolist(), INTERCEPT.astype(np.float32)),
        {"coef": COEF, "intercept": INTERCEPT},
        {"intercept": INTERCEPT, "coef": COEF},
        {"000:coef": COEF, "001:intercept": INTERCEPT},
        Tensors.in_order([("coef", COEF), ("intercept", INTERCEPT)]),
        Tensors.in_order([("coef", COEF.astype(np.int64)), ("intercept", INTERCEPT.astype(np.int64))]),
    ],
)
def test_an_update_may_be_arrays_in_order_or_by_name(delta):
    result = changed(TrainResult(delta, np.int64(7)))
    assert result.delta == Tensors.in_order([("coef", COEF), ("intercept", INTERCEPT)])
    assert (result.num_examples, type(result.num_examples)) == (7, int)


def test_a_model_of_one_array_takes_that_array():
    model = ModelBlob(Tensors.in_order([("line", np.zeros(3, np.float32))]))
    result = train_and_validate(Own(TrainResult(np.arange(3, dtype=np.float32), 1)), TASK, model, 1)
    assert result.delta == Tensors.in_order([("line", np.arange(3, dtype=np.float32))])


def test_duck_typed_train_result_is_accepted():
    delta = Tensors.in_order([("coef", COEF), ("intercept", INTERCEPT)])
    assert changed(SimpleNamespace(delta=delta, num_examples=3.0)) == TrainResult(delta, 3)


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        (None, "Own.train returned None; it must return TrainResult("),
        (([COEF, INTERCEPT], 7), "Own.train returned a tuple; it must return TrainResult("),
        (TrainResult([COEF[0], INTERCEPT], 7), "Own.train returned (3,) for coef, whose shape is (1, 3)"),
        (TrainResult([COEF], 7), "Own.train returned 1 array, and the model has coef (1, 3), intercept (1,)"),
        (TrainResult({"w": COEF, "b": INTERCEPT}, 7), "returned w, b, and the model has coef (1, 3), intercept (1,)"),
        (TrainResult([COEF, INTERCEPT], 0), "num_examples 0; expected the number of examples"),
        (TrainResult([COEF, INTERCEPT], None), "num_examples None; expected the number of examples"),
        (lambda: TrainResult([COEF, None], 7), "consists of arrays of numbers, not NoneType"),
        (lambda: TrainResult([[[1], [2, 3]], INTERCEPT], 7), "consists of arrays of numbers"),
        (lambda: TrainResult([], 7), "TrainResult was given no arrays"),
    ],
)
def test_malformed_train_result_is_rejected_with_method_name_and_returned_value(answer, said):
    with pytest.raises(TrainerError, match=re.escape(said)):
        changed(answer)


def test_train_result_with_too_many_examples_is_rejected():
    with pytest.raises(DataError, match=r"Own\.train has trained on 101 examples, and heart allows 100") as refused:
        changed(TrainResult([COEF, INTERCEPT], 101))
    assert refused.value.code == "FL-DATA-TOO-MANY"


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        (None, "Own.evaluate returned None; it must return numbers by name"),
        (0.5, "Own.evaluate returned 0.5; it must return numbers by name"),
        ({"loss": "0.5"}, "Own.evaluate returned '0.5' for loss"),
        ({"loss": None}, "Own.evaluate returned None for loss"),
    ],
)
def test_metrics_are_numbers_by_name(answer, said):
    with pytest.raises(TrainerError, match=re.escape(said)):
        evaluate_and_validate(Own(answer), TASK, MODEL)


def test_missing_loss_is_an_error_if_models_are_compared():
    assert evaluate_and_validate(Own({"accuracy": 0.5}), TASK, MODEL) == {"accuracy": 0.5}
    with pytest.raises(TrainerError, match=r"Own\.evaluate returned no loss, by which models are compared"):
        check_trainer_outputs(Own({"accuracy": 0.5}), TASK, MODEL, compares=True)
    with pytest.raises(TrainerError, match=r"there is no SimpleOwn\.evaluate\(task, model\)"):
        check_trainer_outputs(type("SimpleOwn", (), {"__module__": "mine"})(), TASK, MODEL, compares=False)


def test_odd_metrics_before_the_first_round_cause_only_warnings(caplog):
    def unfit():
        raise AttributeError("not trained yet")

    def without():
        raise DataError("none", code="FL-DATA-HOLDOUT")

    with caplog.at_level(logging.WARNING):
        for answer in ({"accuracy": 97.4}, {"loss": 3.5, "recall.2": 0.4}, without, unfit):
            check_trainer_outputs(Own(answer), TASK, MODEL, compares=False)
    assert warning_texts(caplog) == [
        "Own.evaluate returns no loss, so the quality of the models cannot be shown",
        "Own.evaluate returns accuracy 97.4, which others read as a share: return it between 0 and 1",
        "Own.evaluate fails before the first round, and is called again after it: AttributeError('not trained yet')",
    ]


def test_results_of_optional_trainer_methods_are_validated():
    assert validate_gradient(Own(None), [COEF, INTERCEPT], MODEL.tensors).flat().tolist() == [1, 2, 3, 4]
    with pytest.raises(TrainerError, match=r"Own.holdout_gradient returned \(3,\) for coef"):
        validate_gradient(Own(None), [COEF[0], INTERCEPT], MODEL.tensors)
    said, labels = validate_predictions(Own(None), ([0.5, 0.25], [1, 0]))
    assert (said.tolist(), labels.tolist()) == ([0.5, 0.25], [1, 0])
    for answers in (None, [0.5, 0.25, 1], ([0.5, 0.25], [1])):
        with pytest.raises(TrainerError, match=r"Own\.holdout_answers returned"):
            validate_predictions(Own(None), answers)
    with pytest.raises(TrainerError, match=r"Own\.num_examples returned 'all'"):
        require_count("all", "Own.num_examples returned")


@pytest.mark.parametrize(
    ("arrays", "remedy"),
    [
        ({"coef": COEF, "intercept": INTERCEPT}, r"Tensors\.in_order"),
        ({"000:coef": COEF, "001:intercept": INTERCEPT.astype(np.float32)}, r"to one type, such as float32"),
    ],
)
def test_invalid_tensors_error_explains_how_to_build_them(arrays, remedy):
    with pytest.raises(BlobError) as refused:
        Tensors(arrays)
    assert re.search(remedy, refused.value.remedy)
