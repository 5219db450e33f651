"""Who is a member: the one rule by which stores and the web interface admit a certificate."""

from __future__ import annotations

import datetime
import json
from collections.abc import Callable, Collection
from contextlib import suppress

from fl_chaincode.records import ADMIT, CONSORTIUM, DISMISS, REMOVE, WITHDRAWN
from hlf.channel.channelconfig import ChannelConfig
from hlf.identity import Identity, InvalidIdentity

MEMBERSHIP_EVENTS = ("consortium:", "participants:")
"""How the names of the contract's events begin, after which `member_organisations` may have another result."""


class CertificateExpired(InvalidIdentity):
    """A certificate is used outside its period of validity."""


def member_organisations(query: Callable[[str], bytes]) -> frozenset[str]:
    """Return the MSP IDs on the consortium's list, and those of the guests and newcomers that a majority has admitted.

    An organisation is left out once it has withdrawn, or a majority has removed, suspended or dismissed it. Registering
    makes no member, because every organisation of the channel can do that.

    Args:
        query: Returns the contract's answer to the query with this name. It is read as plain JSON, so that the further
            fields of a newer contract close no store.
    """
    listed = set(json.loads(query("consortium:Read"))["organisations"])
    carried = [motion for motion in json.loads(query("consortium:Motions")) if motion["carried"]]
    participants = json.loads(query("participants:List"))
    admitted, removed, dismissed = (
        {motion["subject"] for motion in carried if motion["kind"] == kind} for kind in (ADMIT, REMOVE, DISMISS)
    )
    # Motions have no order. If an organisation has registered, its status says whether a dismissal still applies.
    dismissed -= {each["msp_id"] for each in participants}
    barred = {
        each["msp_id"] for each in participants if each["status"] == WITHDRAWN or each.get("suspended_by") == CONSORTIUM
    }
    return frozenset((listed | (admitted - removed - dismissed)) - barred)


def require_member(config: ChannelConfig, identity: Identity, organisations: Collection[str]) -> None:
    """Check that Fabric would now let an identity read the channel, and that a server is meant for its organisation.

    Args:
        config: The channel's newest configuration.
        identity: The caller. The server itself checks that the caller has the key.
        organisations: The MSP IDs of those whom the server serves: members, and the readers that its operator names.

    Raises:
        InvalidIdentity: The identity is not admitted.
    """
    if identity.msp_id not in organisations:
        raise InvalidIdentity(f"{identity.msp_id} is neither a member of the consortium nor named as a reader")
    config.msps[identity.msp_id].validate(identity)
    certificate = identity.certificate
    if not certificate.not_valid_before_utc <= datetime.datetime.now(datetime.UTC) <= certificate.not_valid_after_utc:
        raise CertificateExpired("the certificate has expired, or is not valid yet")
    if not config.evaluate("Readers", [identity]):
        raise InvalidIdentity("the channel's policy Readers does not include this certificate")
    if _is_revoked_anywhere(config, identity):
        raise InvalidIdentity("the certificate has been revoked")


def _is_revoked_anywhere(config: ChannelConfig, identity: Identity) -> bool:
    """Return whether any MSP has revoked a certificate: one that copies another's root must not undo that."""
    for msp_id in config.organizations:
        with suppress(InvalidIdentity):
            if config.msps[msp_id].is_revoked(identity):
                return True
    return False
