"""What the creator of a task should know: the one source for Python, commands and the web interface's forms.

Add a notice that follows from the task itself to `task_notices`. One that needs the ledger belongs in
`create.checked_draft`, which all three also call.
"""

from __future__ import annotations

from fabric_fl.reporting.contributions import creation_notices
from fabric_fl.reporting.masking_notice import opened_exactly
from fabric_fl.reporting.validators import traffic_warning
from fl_chaincode.records import Task


def task_notices(task: Task) -> tuple[str, ...]:
    """Return the notices about a task's scores, payments, privacy and traffic. It need not be on the ledger yet."""
    return tuple(filter(None, (*creation_notices(task), opened_exactly(task), traffic_warning(task))))
