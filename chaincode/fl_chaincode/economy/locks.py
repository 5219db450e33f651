"""Token locks: the tokens that an order or an offer holds in escrow until it ends.

A lock is a separate record, written once and deleted once, so tokens cannot be released twice or forgotten.
`inputs` are the IDs of unspent token entries, and `cause` is the ledger key of the order or offer.
"""

from collections.abc import Sequence

from fl_chaincode.economy import tokens
from fl_chaincode.errors import FLError
from fl_chaincode.records import Lock
from fl_chaincode.state import Writer


def lock(state: Writer, kind: str, owner: str, request_id: str, inputs: Sequence[str], amount: int, cause: str) -> None:
    """Put an amount of an owner's tokens into escrow for an order or offer; the change returns to the owner."""
    tokens.spend(state, owner, inputs, amount, cause)
    state.put(Lock(kind, owner, request_id, amount))


def release(state: Writer, kind: str, owner: str, request_id: str, to: str, cause: str) -> None:
    """Pay the tokens that an order or offer holds in escrow to their new owner."""
    held = state.get(Lock, kind, owner, request_id)
    if held is None:
        raise FLError("FL-TOKEN-LOCK", f"nothing is locked for the {kind} {request_id} of {owner}")
    state.delete(held)
    state.put(tokens.entry(to, held.amount, cause, "payment"))
