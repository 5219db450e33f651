"""Write the notice for a task that stopped early only because no validator measured its early-stopping metric."""

from __future__ import annotations

from fl_chaincode.records import Head, Task
from fl_chaincode.training.early_stopping import PATIENCE


def stopped_unmeasured(task: Task, head: Head) -> str:
    """Return a sentence if a task stopped early because no validator measured its early-stopping metric; else ""."""
    if task.stop is None or head.stopped != PATIENCE or head.best is not None:
        return ""
    return (
        f"{task.id} ended after {head.j} of {task.rounds} models, because no validator measured its "
        f"{task.stop.metric}. Give the validators a holdout, or create a task without `stop`."
    )
