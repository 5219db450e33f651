"""Whether a masked task would show a single update."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fabric_fl._waivers import REVEALED_UPDATE, how_to_waive
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.client import with_newest_versions
from fabric_fl.ledger.differencing import ShownError
from fabric_fl.ledger.display_names import joined
from fabric_fl.ledger.masked_weights import MaskedTasks
from fl_chaincode import canonical
from fl_chaincode.errors import FLError
from fl_chaincode.records import WAITING
from fl_chaincode.training.spec_parser import specification

_ACCEPTED = f"To create it anyway, add {how_to_waive(REVEALED_UPDATE)}; its trainers must then accept it, too."


def require_hidden(ledger: FLLedger, spec: Mapping[str, Any], ending: str | None = None) -> tuple[str, ...]:
    """Refuse a masked task that would show somebody's update together with others on the ledger.

    Return in sentences of whose update it would show something similar.

    Args:
        ledger: Read, never written.
        spec: What tasks:Create would take. What is wrong with it otherwise, the contract says.
        ending: A task that the new one replaces; it shows nothing if it ends before its first round.

    Raises:
        ShownError: It names whom, and what would show nobody.
    """
    if not spec.get("masking"):
        return ()
    try:
        existing = ledger.find_task(str(spec.get("id")))
        task = specification("task", canonical.encode(dict(with_newest_versions(spec, existing))).decode())
    except (FLError, LedgerRefused):
        return ()
    if existing is not None:
        return ()
    others = MaskedTasks(ledger)
    if ending is not None and ledger.round(ending, 1).status == WAITING:
        others = others.but(ending)
    more = dict(others.too_few(task))
    if more:
        weigh = joined(" and ", (f"{member} with {kept} examples" for member, kept in more.items()))
        raise ShownError(
            f"`max_examples: {task.max_examples}` would give organisations other weights than in earlier tasks on the "
            f"same data, which counted {weigh}. Several sums with different weights reveal each single update",
            remedy=f"Write `max_examples: {max(more.values())}` or more, or leave it out. If the data are different, "
            f"name a separate `purpose`. {_ACCEPTED}",
        )
    shown = others.shown(task)
    if shown:
        raise ShownError("; ".join(map(str, shown)), remedy=f"{others.passing(task, shown)} {_ACCEPTED}")
    return tuple(map(str, others.nearly(task)))
