"""Secure aggregation on the ledger: trainers join a masked task with a public key and a fixed weight.

Each pair of trainers agrees on a secret by X25519, and derives from it the masks that hide their updates. The weight is
a number of examples. mask_groups.py forms the groups whose masks cancel, and single_step_updates.py takes the updates.
"""

from dataclasses import dataclass, replace

from fl_chaincode import args, lookup
from fl_chaincode.args import Fields
from fl_chaincode.caller import Caller
from fl_chaincode.errors import FLError
from fl_chaincode.governance import declarations
from fl_chaincode.records import WAITING, Masking, Task
from fl_chaincode.state import KeyReader, Writer
from fl_chaincode.training import joining, updates

_FIELD = 2**255 - 19
_ORDER_8 = 325606250916557431795983626356110631294008115727848805560023387167927233504
_LOW_ORDER = (0, 1, _ORDER_8, 39382357235489614581723060781553021112529911719440698176882885853963445705823, _FIELD - 1)
"""Low-order points of Curve25519, which give every partner the same shared secret (https://cr.yp.to/ecdh.html)."""


@dataclass(frozen=True)
class MaskingClaim:
    """The second argument of masks:Join: ``{"public","num_examples","approval","magnitudes"}``.

    `public` is the trainer's X25519 public key, and `num_examples` its weight in every round. The optional `approval`
    is an HMAC of the description of the task that a person at the trainer read and approved. The contract only stores
    it: the trainer keeps the text and the HMAC's key, and can later prove with them what it approved. In a task with a
    guard, `magnitudes` are those of the trainer's first update.
    """

    public: str
    num_examples: int
    approval: str | None = None
    magnitudes: tuple[int, ...] | None = None


def masking_claim(what: str, text: str) -> MaskingClaim:
    """Decode the JSON argument with which a trainer joins a masked task: public key, weight and approval."""
    with Fields.of(what, text) as fields:
        public, num_examples = fields.take("public", args.digest), fields.integer("num_examples", 1)
        approval = fields.take("approval", args.digest) if "approval" in fields else None
        magnitudes = fields.take("magnitudes", args.magnitudes) if "magnitudes" in fields else None
        return MaskingClaim(public, num_examples, approval, magnitudes)


def join(state: Writer, caller: Caller, task_id: str, claim: MaskingClaim, table: int = 1) -> Masking:
    """Join a task with secure aggregation, giving the caller's public key and its weight for all rounds.

    The task starts when all its trainers have joined. `table` is the version number of the caller's data. A task that
    repeats a statistical analysis (`series`) also needs three newer versions, so its trainers may join again.
    """
    task = masked_task(state, task_id)
    number = None if table == 1 else table  # The record omits version 1.
    joined = Masking(task_id, caller.msp_id, claim.public, claim.num_examples, number, claim.approval, claim.magnitudes)
    updates.check_magnitudes(state, claim.magnitudes, has_guard=task.guard is not None)
    stored = state.get(Masking, task_id, caller.msp_id)
    if stored is not None:
        # The trainer joins again. If only `approval` or `magnitudes` differ, the first record stays. With another
        # `table`, the new one replaces it, but only while a repeated analysis waits. Key and weight never change.
        known = replace(stored, approval=joined.approval, magnitudes=joined.magnitudes)
        if known == joined:
            return stored
        if replace(known, table=joined.table) != joined:
            raise FLError("FL-CONFLICT", f"{caller.msp_id} has joined task {task_id} with another key or weight")
        if task.series is None or lookup.round_record(state, task_id, joining.FIRST_ROUND).status != WAITING:
            raise FLError("FL-CONFLICT", f"{caller.msp_id} has joined task {task_id} with another table")
    _check_key(claim.public)
    if claim.num_examples > task.max_examples:
        raise FLError("FL-MASK-WEIGHT", f"a trainer weighs at most max_examples = {task.max_examples}")
    if task.purpose is not None:
        _check_declared(state, task, caller.msp_id, claim.num_examples)
    joining.record_join(state, task, caller.msp_id, joined)
    return joined


def masked_task(state: KeyReader, task_id: str) -> Task:
    """Read a task from the ledger; reject it if it does not use secure aggregation."""
    task = lookup.task(state, task_id)
    if task.masking is None:
        raise FLError("FL-TASK-PLAIN", f"updates of task {task_id} are plain: nobody needs a key")
    return task


def _check_key(public: str) -> None:
    """Reject an X25519 public key that has low order or a non-canonical encoding."""
    point = int.from_bytes(bytes.fromhex(public), "little")
    if point >= _FIELD or point in _LOW_ORDER:
        raise FLError("FL-MASK-KEY", "this is not a public key of X25519")


def _check_declared(state: Writer, task: Task, participant: str, weight: int) -> None:
    """Reject a trainer that joins a masked task without a valid data declaration, or with too large a weight.

    A declaration states how many examples a trainer has for a purpose. The weight is at most that times the epochs.
    """
    number = declarations.covering_declarations(state, task.purpose or "", joining.FIRST_ROUND, [participant]).get(
        participant
    )
    if number is None:
        raise FLError("FL-DECLARATION-UNKNOWN", f"{participant} has no valid declaration for {task.purpose}")
    declared = declarations.read(state, participant, task.purpose or "", number)
    updates.check_declared(task, declared.num_examples, participant, weight)
