"""Copies of records in a task with noise, with numpy and with custom trainers."""

import re
from collections import Counter
from functools import partial
from pathlib import Path

import numpy as np
import pytest
from copied_data import CATEGORIES, COPIES, CopyChecks, X, Y, train_with_noise
from network_in_memory import network_in_memory

from fabric_fl.learning import DataError, NumpyTrainer, describe_mlp
from fabric_fl.tasks.dp_calibration import calibrate_noise

MODEL = describe_mlp([4, 2], "sparse_categorical_crossentropy")
TILED = X[COPIES["tiled"]], Y[COPIES["tiled"]]


@pytest.fixture
def train(tmp_path):
    return partial(train_with_noise, tmp_path, MODEL)


class TestNumpy(CopyChecks):
    pass


def test_a_tiled_table_of_categories_is_refused(train):
    with pytest.raises(DataError, match="has 300 examples"):
        train((CATEGORIES[COPIES["tiled"]], TILED[1]))


def test_altered_copies_are_refused(train):
    with pytest.raises(DataError, match=r"(?s)has 300 examples, and has declared 60.*declare them again"):
        train((TILED[0] + np.random.default_rng(0).normal(0, 0.01, (300, 4)), TILED[1]))


def test_a_job_that_has_sent_an_update_goes_on_with_a_table_that_has_grown_by_a_sixth(tmp_path):
    def interrupt(step, *_):
        if step == "submitted" and not has_stopped:
            has_stopped.append(True)
            raise KeyboardInterrupt

    has_stopped, notices = [], []
    with network_in_memory(tmp_path, notices, names=["North"], on_step=interrupt) as network:
        (me := network["North"]).declare("care", (X[:60], Y[:60]), epsilon=3)
        me.create_task("t", MODEL, purpose="care", privacy={"epsilon": 3}, rounds=2, sending="sealed")
        with pytest.raises(KeyboardInterrupt):
            me.train("t", (X[:60], Y[:60]), accept="noisy-model")

        assert me.train("t", (X, Y), accept="noisy-model").number == 2

    assert any("has 70 examples, and has declared 60" in notice for notice in notices)


def test_a_few_equal_rows_and_a_separate_holdout_get_no_warning(train):
    rows = np.arange(60) % 57

    assert train((X[rows], Y[rows]), declared=(X[rows], Y[rows]), holdout=(X[60:], Y[60:])) == []


def test_a_table_that_has_grown_a_little_trains_although_a_few_rows_are_equal(train):
    rows = np.arange(65) % 59

    (warning,) = train((X[rows], Y[rows]))

    assert "has 65 examples, and has declared 60" in warning


def test_a_tiled_table_is_refused_even_with_a_small_surplus(train):
    rows = np.arange(62) % 31

    with pytest.raises(DataError, match="has 62 examples, of which only 31 differ"):
        train((X[rows], Y[rows]))


@pytest.mark.parametrize("own", [Counter([0, 1]), lambda: Counter([0, 1]), lambda labels: len(set(labels))])
def test_a_custom_trainer_may_use_the_name_of_a_later_optional_method(tmp_path, own):
    trainer = NumpyTrainer((X[:60], Y[:60]), holdout=(X[60:], Y[60:]))
    trainer.example_counts, trainer.has_changing_holdout = own, True

    with network_in_memory(tmp_path, [], [trainer], names=["North"]) as network:
        network["North"].declare("care", (X[:60], Y[:60]), epsilon=3)
        network["North"].create_task("t", MODEL, purpose="care", privacy={"epsilon": 3}, rounds=1)

        assert network["North"].run("t").number == 1


def test_copies_train_in_a_task_without_noise(tmp_path):
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        network["North"].declare("care", (X[:60], Y[:60]))
        network["North"].create_task("t", MODEL, purpose="care", rounds=1, epochs=5)

        assert len(network["North"].train("t", TILED).history) == 1


def test_a_custom_trainer_that_hides_its_examples_is_refused_for_their_number(tmp_path):
    class Custom:
        adds_noise = True

        def __init__(self):
            inner = NumpyTrainer(TILED)
            self.check, self.train, self.evaluate, self.close = inner.check, inner.train, inner.evaluate, inner.close

    with network_in_memory(tmp_path, [], [Custom()], names=["North"]) as network:
        network["North"].declare("care", (X[:60], Y[:60]), epsilon=3)
        network["North"].create_task("t", MODEL, purpose="care", privacy={"epsilon": 3}, rounds=2)
        with pytest.raises(DataError, match="has 300 examples, and has declared 60"):
            network["North"].run("t")

        assert not network["North"].ledger.status("t").submitted


@pytest.mark.text
def test_the_manual_finds_the_epsilon_of_five_copies(capsys):
    page = (Path(__file__).parents[3] / "docs/reference/privacy-details.md").read_text()
    program = re.search(r"### Copies of records.*?```python\n(.*?)```", page, re.DOTALL)[1]
    noise = calibrate_noise("3", "0.00001", 1, 5, 6)
    assert f"= {noise}," in program

    exec(program, {})

    # Thirty steps of a Gaussian mechanism, converted at the best whole order (Balle et al. 2020, theorem 21).
    orders = np.arange(2, 9)
    divergences = 30 * orders * 5**2 / (2 * float(noise) ** 2)
    expected = min(divergences + np.log(1 - 1 / orders) - np.log(1e-5 * orders) / (orders - 1))
    assert float(capsys.readouterr().out) == pytest.approx(expected, abs=0.01)
