"""Write notices on how many colluding validators could get a wrong model accepted, and on their network traffic."""

from __future__ import annotations

from fabric_fl._util.text import format_bytes
from fabric_fl.aggregation.sizes import update_bytes
from fabric_fl.ledger.display_names import in_words, organisations
from fl_chaincode.records import Task
from fl_chaincode.specification import ALL_WIDE

DRAWN = 7
"""How many validators are drawn by lot if the task file names none."""
MANY = 10
"""With more validators there is a warning: each of them reads every update."""


def trust_notice(task: Task) -> str:
    """Return a sentence that names a task's validators, and says how many must collude to commit a wrong model."""
    count = len(task.validators)
    return organisations(task.validators) + f" check{'s' * (count == 1)} it: {quorum_risk(task.q, count)}"


def quorum_risk(quorum: int, count: int, what: str = "model") -> str:
    """Return a clause that says how many colluding validators suffice to commit a wrong model or result."""
    if count == 1:
        return f"this single validator can commit a wrong {what}"
    who = f"any {in_words(quorum)} of these {in_words(count)}"
    if quorum == count:
        who = "both" if count == 2 else f"all {in_words(count)}"
    return f"{who} together can commit a wrong {what}"


def traffic_warning(task: Task, *, in_form: bool = False) -> str:
    """Return a warning about the network traffic of a task with many validators; "" if it has few."""
    count = len(task.validators)
    if count <= MANY:
        return ""
    remedy = f"{DRAWN} validators are usually enough" if in_form else f"a task file without `validators` has {DRAWN}"
    size = update_bytes(task.model.size, 64 if task.quantisation.wide == ALL_WIDE else task.bits)
    return (
        f"each of {count} validators reads the updates of {task.k} trainers, which moves up to "
        f"{format_bytes(count * task.k * size)} in each round; {remedy}"
    )
