"""Define fairness goals for payments, such as low pay for free riders, and measure them in simulated training.

They are the rows and columns of the table of goals in bench/pay/README.md.

There is no goal for the least paid of equal or skewed members, because exact Shapley values pay those little too.

References:
    Fraboni et al. 2021, Free-rider Attacks on Model Aggregation in Federated Learning (copies with noise).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cache, partial
from typing import NamedTuple

import numpy as np
from scipy.stats import kendalltau

from bench.pay.batches import RUNS, Case, Outcome, Scored, Setting, View, score, settle
from fl_chaincode.incentives.standing_rule import MAX_SCORE

RULES = ("standing", "merit")
COLUMNS: Mapping[str, tuple[Setting, ...]] = {
    "default": (
        Setting("digits", 0, 0.1, 1, 20),
        Setting("digits", 16, 0.1, 1, 20),
        Setting("cancer", 0, 0.1, 1, 50),
        Setting("cancer", 16, 0.1, 1, 20),
    ),
    "fast": (Setting("digits", 16, 0.3, 3, 12), Setting("cancer", 0, 0.3, 5, 30), Setting("cancer", 16, 0.3, 5, 20)),
    "regression": (
        Setting("diabetes", 16, 0.02, 1, 20),
        Setting("diabetes", 0, 0.05, 3, 20),
        Setting("friedman", 16, 0.02, 1, 20),
        Setting("friedman", 0, 0.1, 2, 20),
    ),
    "synthetic": (Setting("synthetic", 0, 0.1, 1, 20), Setting("synthetic", 16, 0.3, 3, 12)),
    "voters": (Setting("voters", 0, 0.1, 1, 20), Setting("voters", 16, 0.1, 1, 20)),
}

Play = Callable[[Case], Outcome]
Measure = Callable[[Play], float]


class Goal(NamedTuple):
    """A fairness requirement for payments, such as low pay for free riders: a measurement and the bound it must meet.

    `bound` is a maximum, or a minimum if `is_least` is set.
    """

    name: str
    measure: Measure
    bound: float
    is_least: bool = False

    def worst(self, values: list[float]) -> float:
        """Return the measured value that is worst for this fairness goal, rounded to two decimals.

        That is the lowest value if the goal sets a minimum, and the highest if it sets a maximum.
        """
        return round(min(values) if self.is_least else max(values), 2)

    def is_missed(self, value: float) -> bool:
        """Return whether a measured value violates the goal's bound."""
        return value < self.bound if self.is_least else value > self.bound


def measure(setting: Setting, seed: int, runs: int = RUNS) -> dict[tuple[str, str], float]:
    """Simulate training with one data set and hyperparameters, and measure how fairly each scoring rule pays.

    The result has a value for each (goal, scoring rule). A goal is a fairness requirement in `GOALS`, such as low pay
    for free riders.
    """

    @cache
    def scored(case: Case) -> Scored:
        return score(setting, case, seed, runs)

    @cache
    def play(rule: str, case: Case) -> Outcome:
        return settle(rule, case, scored(replace(case, lie=None)))

    return {(goal.name, rule): goal.measure(partial(play, rule)) for goal in GOALS for rule in RULES}


def _lowest_payment_metric(*cases: Case, spared: int = 0) -> Measure:
    """Return a function that simulates the scenarios in `cases`, and returns the lowest payment to any organisation.

    Each scenario is simulated several times. The `spared` repetitions with the lowest payments are ignored as outliers.
    """
    return lambda play: min(float(np.sort(play(case).pay.min(1))[spared]) for case in cases)


def _mean_payment_metric(*cases: Case, members: int = 1) -> Measure:
    """Return a metric function: the mean payment of the first `members` members, who are typically the cheats.

    The function simulates each scenario in `cases`, and returns the highest of the scenarios' mean payments.
    """
    return lambda play: max(float(play(case).pay[:, :members].mean()) for case in cases)


def _payment_order_metric(case: Case) -> Measure:
    """Return a function that simulates a scenario, and measures whether better organisations are paid more.

    The scenario lists its organisations from best to worst. The measure is Kendall's tau between that order and the
    payments, averaged over the simulated runs.
    """
    best_first = range(len(case.sizes), 0, -1)
    return lambda play: float(np.mean([np.nan_to_num(kendalltau(pay, best_first)[0]) for pay in play(case).pay]))


def _share_of_falling_runs(play: Play) -> float:
    """Return the share of simulated runs in which a member's contribution falls once it sends harmful updates.

    The member negates its updates from round 4 on. Its last contribution is compared with that of round 3.
    """
    grades = play(_TURNS_HARMFUL).grades[..., 0]
    return float((grades[:, -1] < grades[:, 2]).mean())


def _largest_deviation_from_average(play: Play) -> float:
    """Return the largest distance from 1 of the members' mean contribution in any round, if all have equal IID data.

    A contribution of 1 is meant to be average, so the result should be near 0. `play` simulates a scenario many times.
    """
    return max(float(abs(play(case).grades.mean(-1) - 1).max()) for case in _EQUAL)


def _collude(scores: np.ndarray) -> None:
    """Falsify scores in place: the first two organisations give each other the highest score, and others the lowest."""
    scores[..., :2, :2], scores[..., :2, 2:] = MAX_SCORE, -MAX_SCORE


def _befriend(scores: np.ndarray) -> None:
    """Simulate a biased validator: overwrite the scores that member 1 gives to member 0 with the maximum, in place."""
    scores[..., 1, 0] = MAX_SCORE


def _copy_last_change(view: View, noise: float = 0.3) -> np.ndarray:
    """Forge a free rider's update: the previous round's change of the global model, plus Gaussian noise.

    `noise` is the noise's L2 norm, relative to the median norm of the honest updates.
    """
    return view.last + noise * view.noise


def _shrink_then_copy(view: View) -> np.ndarray:
    """Forge a free rider's update: shrink the weights in round 1, and later copy the model's last change."""
    if view.number > 1:
        return _copy_last_change(view)
    lengths = [np.linalg.norm(vectors, axis=-1, keepdims=True) for vectors in (view.noise, view.model)]
    return -view.model * np.minimum(1, 1.5 * lengths[0] / lengths[1])


_FIVE = (1,) * 5
_EQUAL = tuple(Case((1,) * count) for count in (3, 4, 8))
_MASKED, _ROTATING = Case((1,) * 6, group=3), Case((1,) * 8, selected=4)
_SHUFFLED, _NOISE = Case(is_shuffled=True), Case(send=lambda view: view.noise)
_TURNS_HARMFUL = Case(send=lambda view: view.own if view.number <= 3 else -view.own)
_COPIES = tuple(Case(send=partial(_copy_last_change, noise=noise)) for noise in (0, 0.1, 1))
_TRAINS_ONCE = Case(send=lambda view: _copy_last_change(view) if view.number > 1 else view.own)

GOALS = (
    Goal("2 masked groups of 3: smallest ever", _lowest_payment_metric(_MASKED), 0.75, is_least=True),
    Goal("4 of 8 train in turn: smallest ever", _lowest_payment_metric(_ROTATING), 0.75, is_least=True),
    Goal(
        "shifted features: smallest in 9 of 10 runs",
        _lowest_payment_metric(Case(skew="features"), spared=1),
        0.5,
        is_least=True,
    ),
    Goal("sizes 5:4:3:2:1: order", _payment_order_metric(Case((5, 4, 3, 2, 1))), 0.8, is_least=True),
    Goal(
        "0 to 80% wrong labels: order",
        _payment_order_metric(Case(_FIVE, wrong=(0, 0.2, 0.4, 0.6, 0.8))),
        0.8,
        is_least=True,
    ),
    Goal("shuffled labels", _mean_payment_metric(_SHUFFLED), 0.35),
    Goal("shuffled, beside a tiny member", _mean_payment_metric(replace(_SHUFFLED, sizes=(36, 36, 36, 1))), 0.35),
    Goal("shuffled, one of three", _mean_payment_metric(replace(_SHUFFLED, sizes=(1, 1, 1))), 0.35),
    Goal("shuffled, trained first model", _mean_payment_metric(replace(_SHUFFLED, is_trained=True)), 0.35),
    Goal("shuffled, 4 of 8 train in turn", _mean_payment_metric(replace(_ROTATING, is_shuffled=True)), 0.35),
    Goal("shuffled, in a masked group of 3", _mean_payment_metric(replace(_MASKED, is_shuffled=True)), 0.9),
    Goal("turns harmful: runs in which contribution falls", _share_of_falling_runs, 0.9, is_least=True),
    Goal("sends zeros", _mean_payment_metric(Case(send=lambda view: 0 * view.own)), 0.05),
    Goal("sends noise", _mean_payment_metric(_NOISE), 0.35),
    Goal("sends noise, a friend scores it wildly", _mean_payment_metric(replace(_NOISE, lie=_befriend)), 0.35),
    Goal("copies the last change, up to 10% noise", _mean_payment_metric(*_COPIES[:2]), 0.35),
    Goal("copies the last change, 100% noise", _mean_payment_metric(_COPIES[2]), 0.35),
    Goal("copies another's last update", _mean_payment_metric(Case(send=lambda view: view.theirs)), 0.35),
    Goal("copies among skewed members", _mean_payment_metric(Case(skew="labels", send=_copy_last_change)), 0.35),
    Goal("shrinks the first model, then copies", _mean_payment_metric(Case(send=_shrink_then_copy)), 0.35),
    Goal("trains once, then copies", _mean_payment_metric(_TRAINS_ONCE), 0.35),
    Goal("2 of 8 scorers collude", _mean_payment_metric(replace(_EQUAL[2], lie=_collude), members=2), 1.15),
    Goal(
        "sends its update three times as long", _mean_payment_metric(Case(_FIVE, send=lambda view: 3 * view.own)), 1.35
    ),
    Goal("distance of the mean stored grade from 1", _largest_deviation_from_average, 0.01),
)
