"""The problem that a member claims far more examples than the others, and so outweighs them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from statistics import median_low

from fabric_fl.ledger.display_names import called
from fabric_fl.reporting.problems.evidence import Evidence
from fabric_fl.reporting.problems.problem import TaskProblem
from fl_chaincode.records import Task

_FAR_MORE = 10
"""A member is named if it claims over this many times the median. Real hospitals often differ by less."""


def many_examples(evidence: Evidence) -> Iterator[TaskProblem]:
    """Yield a problem for each member that claims far more examples than the median, if the task weights by them."""
    task, examples = evidence.task, evidence.examples
    usual = max(1, median_low(examples.values() or [0]))
    large = [member for member, count in examples.items() if count > _FAR_MORE * usual]
    shares = _shares(task, examples) if large else {}
    for member in filter(shares.__contains__, large):
        finding = (
            called(member) + f" claims {examples[member]:,} examples, and the median is {usual:,}. Its update has "
            f"{_percent(shares[member])} of the weight in the model."
        )
        advice = "That is right if it has so many. Otherwise "
        if task.masking is None:
            advice += "it can correct the number and, while the task runs, restart its job."
        else:
            finding += " Under masks, a single member's weight has no limit."
            advice += (
                "it can correct the number only in a new task with another `purpose`, because a member keeps its "
                "weight in all masked tasks on the same data."
            )
        yield TaskProblem("many-examples", (member,), finding, advice)


def _shares(task: Task, examples: Mapping[str, int]) -> dict[str, float]:
    """Return each member's share of the weight; nothing if the task's rule gives each update the same weight.

    Under masks, the rule weights whole groups, and within a group the numbers of examples count in full.
    """
    from fabric_fl.aggregation.rule_table import robust_rule  # It loads numpy, for which `task show` should not wait.

    rule = robust_rule(task.aggregation.to_json())
    if not rule.weighted and task.masking is None:
        return {}
    groups = [group for group in task.groups or zip(examples) if examples.keys() >= set(group)]
    totals = [max(1, sum(examples[member] for member in group)) for group in groups]
    weights = rule.weights(totals)
    return {
        member: weight / sum(weights) * examples[member] / total
        for group, total, weight in zip(groups, totals, weights, strict=True)
        for member in group
    }


def _percent(share: float) -> str:
    return "over 99%" if share > 0.99 else f"{share:.0%}"
