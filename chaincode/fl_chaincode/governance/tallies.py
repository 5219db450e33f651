"""Count an organisation's changes to keys that the others must read, so that it cannot repeat them without end.

Each change invalidates the transactions that have read the key and are not in a block yet. A majority can end most such
changes by suspending their author. The changes that are counted here would invalidate that vote, too.
"""

from fl_chaincode.records import Tally
from fl_chaincode.state import Writer


def count_change(state: Writer, organisation: str, subject: str, limit: int) -> bool:
    """Count one more of an organisation's changes of `subject`; return False instead if it has made `limit` of them."""
    stored = state.get(Tally, organisation, subject) or Tally(organisation, subject, 0)
    if stored.count >= limit:
        return False
    state.put(Tally(organisation, subject, stored.count + 1))
    return True


def reset(state: Writer, organisation: str, subject: str) -> None:
    """Let the count of an organisation's changes of `subject` start again."""
    if (stored := state.get(Tally, organisation, subject)) is not None:
        state.delete(stored)
