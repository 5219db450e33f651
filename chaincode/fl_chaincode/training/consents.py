"""Record that an organisation lets the sums of several tasks reveal its update (tasks:Consent).

The contract only stores a consent. Each trainer's job looks for it before it sends its first update.
"""

from fl_chaincode import lookup
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import Consent
from fl_chaincode.state import Writer

THIS_TASK, AFTER_LEAVING = "task", "leaving"
SCOPES = (THIS_TASK, AFTER_LEAVING)


def consent(state: Writer, caller: Caller, task_id: str, scope: str) -> Consent:
    """Agree, for good, that sums may reveal the caller's update.

    With the scope `task`, these are the sums of this task, in which the caller need not train. With `leaving`, they are
    those of later tasks that go on without the caller, which must be a trainer of this one.
    """
    if not state.has_level(5):
        raise FLError("FL-FUNCTION-UNKNOWN", "tasks:Consent needs level 5 of the contract's rules")
    task = lookup.task(state, task_id)
    if scope == AFTER_LEAVING and caller.msp_id not in task.trainers:
        raise FLError("FL-TRAINER-OUTSIDE", f"{caller.msp_id} is not a trainer of task {task_id}")
    given = Consent(task_id, caller.msp_id, scope)
    if state.get(Consent, task_id, caller.msp_id, scope) is None:
        state.put(given)
    return given
