"""Recognise an own rule by its name and by its factors in made-up rounds, so that the text of two copies may differ.

Stored tasks hold the digest of these factors. So the made-up rounds must never change.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import numpy as np

from fabric_fl.aggregation.errors import RULE_GUIDE, RuleError, RuleFailedError
from fabric_fl.aggregation.own_rule import InnerProducts, OwnRule, RuleInput
from fabric_fl.aggregation.quantisation import Int64
from fl_chaincode.canonical import hash_json
from fl_chaincode.records import RuleOutput, Task
from fl_chaincode.specification import FACTOR_UNIT, OWN_RULE

_ROUNDS = 16
_WEIGHTS = 256
_FRACTION_BITS = 24


def specification_of(own: OwnRule, task: Task | None = None) -> dict[str, Any]:
    """Return a task's `aggregation` for an own rule. Without the task, its `trial` is a placeholder.

    Raises:
        RuleError: The rule fails in all made-up rounds or on an update of zeros, or its factors are random.
    """
    reports = {"reports": list(own.reports)} if own.reports else {}
    return {"rule": OWN_RULE, "name": own.name, "trial": "f" * 64 if task is None else _digest(own, task), **reports}


def require_rule(task: Task, own: OwnRule | None) -> None:
    """Raise RuleError unless `own` is the task's own rule, or neither is there."""
    wanted = task.aggregation
    if wanted.rule != OWN_RULE:
        if own is not None:
            raise RuleError(f"{task.id} has the rule {wanted.rule}, and not an own one", remedy="Leave out the rule.")
        return
    if own is None:
        raise RuleError(
            f"{task.id} has the own rule {wanted.name}, so organisations can take part only from their own programs",
            remedy=f"Ask the task's creator for that function, and call `train({task.id!r}, …, rule={wanted.name})`.",
        )
    remedy = "Ask the task's creator for the function, and for the constants and functions that it uses."
    if own.name != wanted.name:
        raise RuleError(f"{task.id} has the own rule {wanted.name}, and not {own.name}", remedy=remedy)
    if own.reports != (wanted.reports or ()):
        theirs, yours = list(wanted.reports or ()), list(own.reports)
        raise RuleError(f"the rule {own.name} of {task.id} has the reports {theirs}, and yours {yours}", remedy=remedy)
    if _digest(own, task) != wanted.trial:
        raise RuleError(f"in made-up rounds, your {own.name} gives other factors than that of {task.id}", remedy=remedy)


def _digest(own: OwnRule, task: Task) -> str:
    outputs = _outputs(own, task)
    if outputs != _outputs(own, task):
        raise RuleError(
            f"the rule {own.name} gives other factors when it is called again",
            remedy="Keep its state in `memory`, and draw no random numbers.",
        )
    return hash_json("fl/trial/v1", value=[output and output.to_json() for output in outputs])


def _outputs(own: OwnRule, task: Task) -> list[RuleOutput | None]:
    """Return the rule's output in each made-up round; None where it fails, as on a report that cannot occur."""
    outputs: list[RuleOutput | None] = []
    memory: Mapping[str, int] = {}
    passed: tuple[int, Mapping[str, int]] | None = None
    failures = []
    for number in range(1, _ROUNDS + 1):
        try:
            output = own.output(_made_up_round(own, task, number, memory))
        except RuleFailedError as error:
            failures.append(error)
            outputs.append(None)
        else:
            passed, memory = (number, memory), output.memory
            outputs.append(output)
    if passed is None:
        remedy = f"A rule gets one argument, and returns a factor for each update: see {RULE_GUIDE}."
        raise RuleFailedError(f"in made-up rounds, {failures[0].message}", remedy=remedy) from failures[0].__cause__
    return [*outputs, _output_with_zeros(own, _made_up_round(own, task, *passed))]


def _output_with_zeros(own: OwnRule, given: RuleInput) -> RuleOutput:
    products = given.products.copy()
    products[0] = products[:, 0] = 0
    try:
        return own.output(replace(given, products=products))
    except RuleFailedError as error:
        raise RuleFailedError(
            f"if a trainer sends zeros, as `job.skip` does, {error.message}",
            remedy="Add a small number, such as 1e-12, to each length or distance by which it divides.",
        ) from error.__cause__


def _made_up_round(own: OwnRule, task: Task, number: int, memory: Mapping[str, int]) -> RuleInput:
    """Return a round whose inputs are the same on every machine."""

    def draw(what: str, count: int) -> Int64:
        data = hashlib.shake_256(f"{number}/{what}".encode()).digest(2 * count)
        return np.frombuffer(data, "<u2").astype(np.int64)

    count = task.k - number % (task.k - task.min_updates + 1)
    senders = sorted(sorted(task.trainers, key=lambda trainer: int(draw(f"order/{trainer}", 1)[0]))[:count])
    q = (draw("own", count * _WEIGHTS).reshape(count, -1) + draw("common", _WEIGHTS) - 65535) << number % 8
    reports = {}
    for place, name in enumerate(own.reports):  # Each is a share in some rounds, and a whole number in others.
        drawn = draw(f"report/{name}", count)
        is_share = number >> place % 4 & 1
        reports[name] = ((drawn + 4096) * 224 if is_share else (drawn // 1024 + 1) * FACTOR_UNIT).tolist()
    examples = (draw("examples", count) // 64 + 1).tolist()
    j = 1 + (number - 1) * (max(task.rounds, _ROUNDS) - 1) // (_ROUNDS - 1)  # A rule may change late in a long task.
    return RuleInput.of(j, InnerProducts(senders, (q @ q.T).tolist()), _FRACTION_BITS, examples, reports, memory)
