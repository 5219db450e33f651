"""Check what fabric-fl needs of a channel that others have configured, and of the organisation's identity on it."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator

from fabric_fl.network.doctor.finding import Finding, Weakness
from fl_chaincode.caller import Caller
from fl_chaincode.records import Consortium
from hlf.channel.channelconfig import ChannelConfig, msp_configs
from hlf.gateway import EvaluateError
from hlf.gateway.peer import query_peer
from hlf.profile import ConnectionProfile

STEPS = "`fabric-fl docs existing-channel`"


def check_identity(profile: ConnectionProfile) -> Iterator[Finding]:
    """Yield findings if the contract or the members' stores would not accept the organisation's client."""
    caller = Caller.from_creator(profile.identity.serialize())
    if caller.role not in ("client", "admin"):
        yield Finding(
            "your certificate has neither OU=client nor OU=admin, so the contract lets it write nothing",
            "Have one issued with OU=client, in lower case. If your MSP has another unit for clients, it needs both.",
        )
    if not caller.roles:
        yield Weakness(
            "your certificate has no role in its attribute fl.roles, so it cannot register or train",
            f"Have one issued with roles, as step 5 of {STEPS} shows.",
        )
    if not profile.identity_files():
        yield Weakness(
            "your key is in an HSM, and TLS needs one in a file, so you cannot read a store that is for members only",
            f"Enrol a second identity, without roles, into {profile.folder / 'reader/msp'}.",
        )


def check_peer_units(config: ChannelConfig, members: Collection[str]) -> Iterator[Finding]:
    """Yield a warning for each member whose MSP does not mark its peers as a model's proof requires."""
    for (section, _), msp in msp_configs(config.config):
        unit = msp.fabric_node_ous.peer_ou_identifier.organizational_unit_identifier
        if section == "Application" and msp.name in members and unit != "peer":
            yield Weakness(
                f"{msp.name} does not require OU=peer of its peers, and only such peers count in a model's proof",
                "Make sure that the peers' certificates of more than half of the members have OU=peer.",
            )


def check_history(profile: ConnectionProfile) -> Iterator[Finding]:
    """Yield a warning for each of the organisation's peers that returns no history of the contract's records."""
    settings = profile.participant
    query = ("records:History", json.dumps({"key": Consortium.key_of(), "size": 1}))
    for peer in profile.peers:
        try:
            query_peer(peer, profile.identity, settings.channel, settings.chaincode, *query)
        except EvaluateError as error:
            yield Weakness(
                f"{peer.name} returns no history, which masked tasks need: {error.message}",
                "Switch ledger.history.enableHistoryDatabase on in its core.yaml.",
            )
