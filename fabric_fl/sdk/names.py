"""Resolve an organisation's registered name or MSP ID to its MSP ID."""

from __future__ import annotations

from collections import Counter

from fabric_fl.data.words import folded
from fabric_fl.ledger import FLLedger
from fabric_fl.sdk.errors import UnknownNameError
from fabric_fl.tasks.resolve import member_ids, msp_id_of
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
    members = member_ids(ledger) if is_name else ()
    if MSP_ID.fullmatch(given) and (given in members if is_name else unregistered):
        return given
    try:
        return msp_id_of(given, participants, "organisation", members)
    except TaskFileError as error:
        raise UnknownNameError(error.message, remedy=error.remedy) from None


def references(ledger: FLLedger) -> dict[str, str]:
    """Return, by MSP ID, how a task file can name each registered organisation.

    That is its name, or its MSP ID if the name is also another organisation's name or MSP ID.
    """
    participants = ledger.participants()
    ids = {*member_ids(ledger), *(each.msp_id for each in participants)}
    times = Counter(folded(each.name) for each in participants)
    return {
        each.msp_id: each.name if times[folded(each.name)] == 1 and each.name not in ids else each.msp_id
        for each in participants
    }
