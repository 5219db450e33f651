"""Find out whether an organisation has sent anything in a task, without reading all its updates."""

from __future__ import annotations

from fabric_fl.ledger import FLLedger
from fl_chaincode.records import Reveal


def has_update(ledger: FLLedger, task: str, msp_id: str) -> bool:
    """Return whether the ledger has an update of the organisation in the task."""
    return any(ledger.records(Reveal, {"task": task, "participant": msp_id}, page_size=1))
