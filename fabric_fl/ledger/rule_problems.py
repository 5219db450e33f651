"""Tell from the ledger whether a task's own rule keeps its rounds from being committed."""

from __future__ import annotations

from collections.abc import Iterable

from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.display_names import all_of, joined
from fabric_fl.ledger.status import TaskStatus
from fl_chaincode.records import ABORTED, DISPUTED, Attestation, RuleOutput, Task
from fl_chaincode.specification import OWN_RULE

COMPARE_COPIES = "Compare your copies of the rule. It must not depend on anything but its argument."


def rule_problem(ledger: FLLedger, status: TaskStatus) -> str:
    """Return sentences that name the task's own rule, if it holds up this round or has ended the last; otherwise ""."""
    task, round_ = status.task, status.round
    if task.aggregation.rule != OWN_RULE or status.finished or status.ending:
        return ""
    if round_.status == DISPUTED:
        return _disagreement(task, round_.number, status.attestations.values())
    if (
        round_.number - 1 == status.model.round
        or (before := ledger.round(task.id, round_.number - 1)).status != ABORTED
    ):
        return ""
    if attested := [attestation for attestation, _ in ledger.attestations(task.id, before.number)]:
        return _disagreement(task, before.number, attested)
    arrived = set(before.set or ()).difference(before.missed, before.refused)
    if len(arrived) < before.min_updates:
        return ""
    other_cause = "" if task.worst is None else ", or `worst` has rejected the model"
    return (
        f"Round {before.number} was repeated although its updates had arrived. Probably the own rule "
        f"{task.aggregation.name} has failed{other_cause}. The validators' jobs show the error."
    )


def _disagreement(task: Task, number: int, attestations: Iterable[Attestation]) -> str:
    """Return sentences on the validators that have other factors for the same updates; "" if there are none."""
    sides: list[tuple[RuleOutput, list[str]]] = []
    for attestation in sorted(attestations, key=lambda each: each.organisation):
        output = attestation.rule_output
        if output is None or (sides and sides[0][0].factors.keys() != output.factors.keys()):
            continue
        if all(known != output for known, _ in sides):
            sides.append((output, []))
        next(members for known, members in sides if known == output).append(attestation.organisation)
    if len(sides) < 2:
        return ""
    first, *others = (all_of(members) for _, members in sides)
    where = "at " + first + " than at " + joined(", or at ", others)
    return (
        f"In round {number}, the own rule {task.aggregation.name} gives other factors " + where + f". {COMPARE_COPIES}"
    )
