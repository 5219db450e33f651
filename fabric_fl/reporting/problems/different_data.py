"""The problem that one member's data follow another pattern than the others'.

Each validator compares its own update with the others' once (see `own_advantage`). A member with a mistake also spoils
the mean update that the others compare theirs with, so only the member that differs most is named.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from statistics import median

from fabric_fl.aggregation.millionths import COMPARED_MODEL, FEWEST_COMPARED, OWN_ADVANTAGE, examples_in, metric_values
from fabric_fl.ledger.display_names import called
from fabric_fl.reporting.problems.chance import suits_the_others
from fabric_fl.reporting.problems.evidence import Evidence
from fabric_fl.reporting.problems.measurements import USUAL_CAUSES, how_to_correct
from fabric_fl.reporting.problems.problem import TaskProblem

# `make bench-problems` shows how often these limits miss a mistake, and how often they name an honest member.
_CLASSIFIER_ADVANTAGE, _OTHER_ADVANTAGE, _LEAD = 0.7, 1.1, 0.8
"""A member is named only if its advantage, and its lead over the others, exceed these limits.

Both are logarithms of ratios of losses, times the root of the number of held-out records. A classifier is a model that
reports `accuracy`. Other losses depend more on outliers.
"""
_LOSS_WEIGHT = 0.3
"""The lead also counts the member's loss under the global model, which is noisier than its advantage."""
_LOWEST_LOSS = 0.75
"""Below this multiple of the others' loss, a member's records are easier than theirs, which no mistake explains."""
_MOST_RECORDS = 100
"""No more held-out records than these count, so that a large holdout does not turn a small advantage into a notice."""
_SETBACK = 1.05
"""If the global model's loss has risen by more, some update was harmful. Every other member then prefers its own."""


def different_data(evidence: Evidence) -> Iterator[TaskProblem]:
    """Yield a problem if one member's own update suits its held-out records clearly better than the others' updates."""
    published = {each.organisation: each.metrics for each in evidence.compared if OWN_ADVANTAGE in each.metrics}
    losses = {member: metric_values(metrics).get("loss", 0) for member, metrics in published.items()}
    if len(losses) < FEWEST_COMPARED or min(losses.values()) <= 0 or _has_risen(evidence.losses):
        return
    advantages = {member: metrics[OWN_ADVANTAGE] / 100 for member, metrics in published.items()}
    roots = {
        member: math.sqrt(min(_MOST_RECORDS, evidence.held_out(member, examples_in(metrics))))
        for member, metrics in published.items()
    }
    logarithms = {member: math.log(loss) for member, loss in losses.items()}
    leads = {
        member: root * (_above_others(advantages, member) + _LOSS_WEIGHT * _above_others(logarithms, member))
        for member, root in roots.items()
    }
    member = max(sorted(leads), key=leads.__getitem__)
    least = _CLASSIFIER_ADVANTAGE if "accuracy" in published[member] else _OTHER_ADVANTAGE
    if leads[member] <= _LEAD or roots[member] * advantages[member] <= least:
        return
    if _above_others(logarithms, member) < math.log(_LOWEST_LOSS) or suits_the_others(member, evidence.compared):
        return
    finding = (
        f"For model {COMPARED_MODEL}, the data of " + called(member) + " seemed to differ from the others': its own "
        f"update gave a {-math.expm1(-advantages[member]):.0%} lower loss on its held-out records than the others' "
        "updates did."
    )
    advice = f"That is normal if its records really differ. Otherwise, the usual causes are {USUAL_CAUSES}."
    problem = TaskProblem("data-differ", (member,), finding, advice, is_current=max(evidence.losses) == COMPARED_MODEL)
    yield problem.with_advice(how_to_correct(problem.members))


def _has_risen(losses: Mapping[int, float]) -> bool:
    best = min((loss for number, loss in losses.items() if number <= COMPARED_MODEL), default=0)
    return losses.get(COMPARED_MODEL, math.inf) > _SETBACK * best


def _above_others(values: Mapping[str, float], member: str) -> float:
    return values[member] - median(value for other, value in values.items() if other != member)
