"""Choose the weight with which an organisation's update counts in all rounds of a masked task."""

from __future__ import annotations

import logging

from fabric_fl.disclosure.sums.masked_weights import MaskedTasks, is_analysis
from fabric_fl.jobs.context import JobContext

logger = logging.getLogger(__name__)


def masked_weight(context: JobContext, examples: int) -> int:
    """Return the weight for this number of examples: a similar one from an earlier task, or else that number.

    It is at most the task's `max_examples`, and at most the declared number of examples times the task's epochs. A
    simulation's task does not depend on earlier ones.
    """
    task, limit = context.task, context.task.max_examples
    if task.purpose is not None and (declared := context.ledger.newest_declaration(context.msp_id, task.purpose)):
        limit = min(limit, declared.num_examples * task.training.epochs)
    weight = min(examples, limit)
    if is_analysis(task) or context.organisation.is_simulated:
        return weight
    kept = MaskedTasks(context.ledger, compares_plain=False).kept_weight(task, context.msp_id, weight)
    if kept not in (None, weight):
        logger.info("%s keeps its weight of %d in %s, with %d examples", context.msp_id, kept, task.id, examples)
    return min(kept or weight, limit)
