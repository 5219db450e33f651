"""Resolve an organisation's registered name or MSP ID to its MSP ID."""

from __future__ import annotations

from fabric_fl.data.words import folded
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.sdk.errors import UnknownNameError
from fabric_fl.tasks.resolve import msp_id_of
from fabric_fl.tasks.taskfile import TaskFileError
from fl_chaincode.args import MSP_ID


def organisation_id(ledger: FLLedger, given: str, *, unregistered: bool = False) -> str:
    """Return the MSP ID of an organisation, given that ID or its registered name.

    A member's ID always means that member, even if another organisation has registered it as its name.

    Args:
        ledger: The contract, which holds the registered names.
        given: A name or an MSP ID.
        unregistered: Also accept what could be the ID of an organisation that has not registered.

    Raises:
        UnknownNameError: No organisation has this name, or several have.
    """
    participants = ledger.participants()
    is_name = any(folded(each.name) == folded(given) for each in participants)
    if MSP_ID.fullmatch(given) and (given in _consortium_msp_ids(ledger) if is_name else unregistered):
        return given
    try:
        return msp_id_of(given, participants, "organisation")
    except TaskFileError as error:
        raise UnknownNameError(error.message, remedy=error.remedy) from None


def _consortium_msp_ids(ledger: FLLedger) -> tuple[str, ...]:
    """Return the MSP IDs of the consortium's members; empty if the ledger has no record of the consortium yet."""
    try:
        return tuple(ledger.consortium().organisations)
    except LedgerRefused:  # The consortium has not been recorded yet.
        return ()
