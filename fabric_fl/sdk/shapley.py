"""Shapley values on an organisation's own records: the implementation of `Participant.shapley`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from fabric_fl._util.text import listed
from fabric_fl.audit.round_shapley import RoundShapley
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.context import OrganisationContext
from fabric_fl.ledger.display_names import distinct
from fabric_fl.models import CommittedModel


def shapley_values(
    member: OrganisationContext, committed: CommittedModel, evaluate: Callable[[CommittedModel], Mapping[str, float]]
) -> dict[str, float]:
    """Return the Shapley value of each update in a committed model, in units of the loss, by its sender's name."""
    ledger, task = member.ledger, committed.task
    if not committed.number:
        raise FabricFLError(
            f"model 0 of {task.id} is the initial one, which has no updates",
            code="FL-SHAPLEY-UNCOMMITTED",
            remedy="Call this again after the first round.",
        )
    round_ = ledger.round(task.id, ledger.unmarked().model(task.id, committed.number).round)
    computation = RoundShapley(ledger, member.reader, task, round_)
    values = computation.values(member.worker, lambda weights: evaluate(replace(committed, weights=weights))["loss"])
    names = distinct({participant.msp_id: participant.name for participant in ledger.participants()})
    return {
        listed([names[msp_id] for msp_id in computation.groups.get(first, (first,))]): float(value / 10**6)
        for first, value in values.items()
    }
