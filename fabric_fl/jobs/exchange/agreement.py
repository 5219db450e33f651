"""Refuse a task whose score exchange the organisation's settings, or the exchange's own conditions, rule out."""

from __future__ import annotations

from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.context import OrganisationContext
from fabric_fl.reporting.score_exchange import most_weights, obstacle_to_exchange
from fl_chaincode.records import Task

_CODE = "FL-TASK-EXCHANGE"
_OTHER_TASK = "Nothing was sent. Ask the creator for a task with `scoring: {exchange: false}`."


def require_allowed_exchange(member: OrganisationContext, task: Task) -> None:
    """Raise an error if the organisation would train in an exchange that its settings or the task's fields forbid."""
    if not task.scoring.exchange or member.msp_id not in task.trainers:
        return
    require_safe_exchange(task, most_weights(task))
    if not member.allows_exchange:
        raise FabricFLError(
            f"{member.msp_id} takes part in no score exchange, and {task.id} makes one",
            code=_CODE,
            remedy=f"{_OTHER_TASK} To take part in this one, remove `score_exchange` from participant.json.",
        )


def require_safe_exchange(task: Task, weights: int) -> None:
    """Raise an error if a task makes an exchange that fabric-fl would not have created. Its creator is not trusted."""
    if task.scoring.exchange and (obstacle := obstacle_to_exchange(task.to_json(), weights)):
        raise FabricFLError(f"{task.id} makes a score exchange, although {obstacle}", code=_CODE, remedy=_OTHER_TASK)
