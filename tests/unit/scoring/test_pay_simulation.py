"""`make bench-scores` in small: whole tasks with real updates, the real scores and the real contract."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

import numpy as np
import pytest

from bench.pay import __main__ as tables
from bench.pay import goals
from bench.pay.batches import Case, Setting, score, settle
from bench.pay.cases import attacked
from bench.pay.data import dataset, digits, divided
from bench.pay.networks import Network
from bench.pay.simulation import Member, simulate
from fabric_fl.learning import NumpyTrainer, TrainingTask, describe_mlp

ROUNDS = 3
GOALS = {goal.name: goal for goal in goals.GOALS}


def pay_of(*members, shares=(1, 1, 1, 1), rounds=ROUNDS, seed=1):
    """Four organisations, the first of which are as given; what each was paid, in equal shares."""
    parts, _ = divided(digits().examples, shares, np.random.default_rng(seed))
    made = [members[index](part) if index < len(members) else Member(part) for index, part in enumerate(parts)]
    return simulate(digits(), made, rounds=rounds, seed=seed).pay


def test_equal_work_is_paid_about_equally_and_all_of_the_money_is_paid():
    pay = pay_of()
    assert sum(pay) == pytest.approx(4, abs=1e-6)
    assert min(pay) > 0.75


def test_more_data_earns_more():
    pay = pay_of(shares=(6, 1, 1, 6))
    assert min(pay[0], pay[3]) > max(pay[1:3])


def test_claimed_examples_change_nothing_but_the_models_weights():
    assert pay_of(lambda part: Member(part, claimed=5))[0] == pytest.approx(pay_of()[0], rel=0.1)


def test_a_robust_rule_keeps_an_attack_out_that_ruins_the_plain_mean():
    plain, robust = (attacked(rule, "inner product", 0, ROUNDS, False) for rule in ("none", "Multi-Krum"))
    assert robust.accuracy > plain.accuracy + 0.1
    assert robust.pay == 0


def play(rule, case):
    return settle(rule, case, score(Setting("digits", 0, 0.1, 1, 12), case, seed=1, runs=1))


@pytest.mark.parametrize(
    "name",
    [
        "shuffled labels",
        "sends zeros",
        "copies another's last update",
        "shrinks the first model, then copies",
        "2 of 8 scorers collude",
        "2 masked groups of 3: smallest ever",
        "4 of 8 train in turn: smallest ever",
    ],
)
def test_merit_meets_its_goal(name):
    assert not GOALS[name].is_missed(GOALS[name].measure(partial(play, "merit")))


def test_standing_pays_shuffled_labels_far_more():
    assert play("standing", Case(is_shuffled=True)).pay[0, 0] > 0.5


def test_the_simulated_networks_have_the_gradient_of_the_products_trainer():
    data, described = dataset("digits"), describe_mlp([64, 10], "sparse_categorical_crossentropy")
    task = TrainingTask(described.kind, described.architecture, described.loss, "sgd", "0.1", 1, 16, 100)
    examples = (data.x[:50], data.classes[:50])
    expected = NumpyTrainer(examples, holdout=examples).holdout_gradient(task, described.initial).flat()
    gradient = Network(data, 0).gradient(described.initial.tensors.flat(), data.x[:50], data.y[:50], np.full(50, 0.02))
    assert gradient == pytest.approx(expected, abs=1e-6)


def test_a_cell_has_the_worst_setting_and_a_cross_if_it_misses_its_goal(monkeypatch):
    monkeypatch.setattr(goals, "COLUMNS", {"one": (0.2, 0.4)})
    monkeypatch.setattr(goals, "GOALS", (goals.Goal("most", None, 0.35), goals.Goal("least", None, 0.2, is_least=True)))
    monkeypatch.setattr(
        goals,
        "measure",
        lambda value, seed: {
            (name, rule): value / part for name in ("most", "least") for rule, part in (("standing", 1), ("merit", 2))
        },
    )
    with ThreadPoolExecutor(1) as threads:
        assert list(tables.fairness(threads, 0))[2:] == [
            "| most | ≤ 0.35 | 0.40✗ → 0.20 |",
            "| least | ≥ 0.20 | 0.20 → 0.10✗ |",
            "",
            "Of these 2 goals, `standing` misses 1 and `merit` misses 1.",
        ]


def test_the_page_shows_every_goal():
    rows = [line.split(" | ")[0].removeprefix("| ") for line in tables.PAGE.read_text().splitlines()]
    assert [name for name in GOALS if name not in rows] == []
