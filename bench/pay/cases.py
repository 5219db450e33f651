"""Simulate poisoning attacks under each aggregation rule; measure accuracy, attack success and attackers' pay.

`python -m bench.pay` writes the results into bench/pay/README.md, as the tables "Equal data" and "Skewed data".
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import product
from statistics import fmean

import numpy as np

from bench.pay import senders
from bench.pay.data import Examples, digits, divided
from bench.pay.simulation import Member, Outcome, simulate
from fabric_fl.learning import NumpyTrainer, TrainingTask

RULES: Mapping[str, Mapping[str, str | int]] = {
    "none": {"rule": "none"},
    "norm bound": {"rule": "norm-bound", "norm": "1.5"},
    "median": {"rule": "median"},
    "trimmed mean": {"rule": "trimmed-mean", "byzantine": 2},
    "Krum": {"rule": "krum", "byzantine": 2},
    "Multi-Krum": {"rule": "multi-krum", "byzantine": 2},
}


@dataclass(frozen=True)
class Attacked:
    """The outcome of a simulated task on handwritten digits, in which two of eight members ran a poisoning attack.

    Attributes:
        accuracy: The final model's accuracy on held-out digits.
        success: The attack's success rate. For label flipping, it is the share of digits d classified as 9 - d. For the
            backdoor, it is the share of images with the trigger that are classified as 0.
        pay: The attackers' mean payment.
        least: The smallest payment of an honest organisation.
    """

    accuracy: float
    success: float | None
    pay: float
    least: float


def attacked(rule: str, attack: str | None, seed: int, rounds: int, skewed: bool) -> Attacked:
    """Simulate training on digits with two of eight organisations running a poisoning attack; return the outcome."""
    task = digits()
    parts, unseen = divided(task.examples, (1,) * 8, np.random.default_rng(seed), skewed=skewed)
    members = [Member(part) for part in parts]
    if attack is not None:
        spoil, send = senders.ATTACKS[attack]
        members[:2] = [Member(part, send, spoil) for part in parts[:2]]
    outcome = simulate(task, members, rounds=rounds, seed=seed, rule=RULES[rule])
    wanted = {"label flip": senders.flipped, "backdoor": senders.triggered}.get(attack or "")
    others = unseen.take(np.flatnonzero(unseen.y != 0)) if attack == "backdoor" else unseen
    return Attacked(
        accuracy=_final_model_accuracy(outcome, unseen),
        success=_final_model_accuracy(outcome, wanted(others)) if wanted else None,
        pay=fmean(outcome.pay[:2]),
        least=min(outcome.pay[2:]),
    )


def _final_model_accuracy(outcome: Outcome, examples: Examples) -> float:
    """Return the accuracy on `examples` of the digit classifier with which a simulated task ended."""
    task = digits()
    training = TrainingTask(
        task.model.kind, task.model.architecture, task.model.loss, "sgd", "0.1", 1, 16, len(examples.y)
    )
    return NumpyTrainer(examples, holdout=examples).evaluate(training, outcome.model)["accuracy"]


ATTACKED = tuple(product(RULES, (None, *senders.ATTACKS)))
