"""Recognise a contract of an earlier release: it rejects the form of a call that the installed contract accepts.

The contract does not tell its release. A rejection's wording differs between releases, so only its code counts.
"""

from __future__ import annotations

from collections.abc import Sequence

from fabric_fl.errors import FabricFLError
from fl_chaincode.errors import FLError, parse
from hlf.gateway.errors import GatewayError

_UNKNOWN_FUNCTION = "FL-FUNCTION-UNKNOWN"
_UNKNOWN_CALL = (_UNKNOWN_FUNCTION, "FL-ARGUMENT-COUNT")
_UNKNOWN_CONTENT = ("FL-JSON-FIELD", "FL-ARGUMENT-INVALID")
_CHECKED_BY_RULE = ("exchanges:Post", "orders:Place", "rounds:Vote", "updates:Publish", "validations:Submit")
"""Functions that give the codes of `_UNKNOWN_CONTENT` also for arguments that are well formed, but do not fit."""


class ContractTooOldError(FabricFLError):
    """The channel's contract is of an earlier release, and does not know a call. Nothing was written."""

    code = "FL-CONTRACT-OLD"
    remedy = (
        "A majority of the members must install this release, and run `fabric-fl network upgrade`. "
        "Then repeat this; a service continues automatically."
    )


def is_too_old(code: str, function: str, arguments: Sequence[str]) -> bool:
    """Return whether a contract that rejects this call with this code is older than the installed one."""
    if code not in _UNKNOWN_CALL and (code not in _UNKNOWN_CONTENT or function in _CHECKED_BY_RULE):
        return False
    from fl_chaincode.dispatching import decode_call  # It loads all rules.

    try:
        decode_call(function, arguments)
    except FLError:
        return False
    return True


def lacks_function(error: GatewayError) -> bool:
    """Return whether a call that was made directly through a gateway has failed for an unknown function."""
    texts = (error.message, *(detail.message for detail in error.details))
    return any(code == _UNKNOWN_FUNCTION for code, _ in filter(None, map(parse, texts)))
