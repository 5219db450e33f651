"""Record the order of an organisation's columns in a task (tasks:Columns).

The contract only stores the checksums. Each trainer's job compares them before it trains.
"""

from fl_chaincode import access, lookup
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.records import ColumnOrder
from fl_chaincode.state import Writer


def publish(state: Writer, caller: Caller, task_id: str, names: int, order: int) -> ColumnOrder:
    """Publish checksums of the names of the caller's columns: `names` of them sorted, and `order` as they come.

    The caller is a trainer or validator that the task names, and needs that role. A later call replaces the checksums.
    """
    if not state.has_level(5):
        raise FLError("FL-FUNCTION-UNKNOWN", "tasks:Columns needs level 5 of the contract's rules")
    task = lookup.task(state, task_id)
    if caller.msp_id not in (*task.trainers, *task.validators):
        raise FLError("FL-TRAINER-OUTSIDE", f"{caller.msp_id} is neither a trainer nor a validator of task {task_id}")
    access.check_role(caller, "trainer" if caller.msp_id in task.trainers else "validator")
    given = ColumnOrder(task_id, caller.msp_id, names, order)
    if state.get(ColumnOrder, task_id, caller.msp_id) != given:
        state.put(given)
    return given
