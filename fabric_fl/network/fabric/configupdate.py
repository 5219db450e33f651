"""Compute channel configuration updates: admit or remove a member, move a node, revoke or renew certificates.

`with_change` makes a change in the configuration itself. `update` writes the difference in the form that
`peer channel signconfigtx` and `update` take.

References:
    Fabric's documentation, *Updating a channel configuration*. Fabric checks these updates in `common/configtx`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, MutableSequence
from contextlib import contextmanager

from fabric_protos.common import common_pb2, configtx_pb2, policies_pb2
from fabric_protos.common import configuration_pb2 as channel_pb2
from fabric_protos.msp import msp_config_pb2
from fabric_protos.orderer import configuration_pb2 as orderer_pb2
from fabric_protos.orderer.etcdraft import configuration_pb2
from fabric_protos.peer import configuration_pb2 as peer_pb2
from google.protobuf.message import DecodeError

from fabric_fl.network.consortium import Address
from fabric_fl.network.errors import NetworkError
from fabric_fl.network.fabric import listed_policies
from fabric_fl.reporting.motions import orderers_first
from hlf import policydsl
from hlf.channel.configdelta import compute_update

Change = Callable[[configtx_pb2.Config], None]
MEMBERS, ORDERING = "Application", "Orderer"
_ENDORSEMENT = "Endorsement"


def config_of(block: bytes) -> configtx_pb2.Config:
    """Extract the channel configuration from a serialised block; raise `NetworkError` if it holds none."""
    try:
        (data,) = common_pb2.Block.FromString(block).data.data
        payload = common_pb2.Payload.FromString(common_pb2.Envelope.FromString(data).payload)
        header = common_pb2.ChannelHeader.FromString(payload.header.channel_header)
        config = configtx_pb2.ConfigEnvelope.FromString(payload.data).config
    except (DecodeError, ValueError) as error:
        raise NetworkError(f"that is not a block with a channel's configuration: {error}") from error
    if header.type != common_pb2.CONFIG:
        raise NetworkError("that block holds no channel's configuration")
    return config


def with_change(config: configtx_pb2.Config, change: Change) -> configtx_pb2.Config:
    """Return a copy of a Fabric channel configuration, edited by the function `change`."""
    copy = configtx_pb2.Config()
    copy.CopyFrom(config)
    change(copy)
    return copy


def revoke(msp_id: str, crl: bytes) -> Change:
    """Return a function that replaces an organisation's certificate revocation list in a channel configuration.

    A Fabric CA lists every certificate that it has revoked, so its newest list includes the older lists' entries.
    """

    def change(config: configtx_pb2.Config) -> None:
        for group in _groups_of(config, msp_id):
            outer = msp_config_pb2.MSPConfig.FromString(group.values["MSP"].value)
            inner = msp_config_pb2.FabricMSPConfig.FromString(outer.config)
            del inner.revocation_list[:]
            inner.revocation_list.append(crl)
            outer.config = inner.SerializeToString()
            group.values["MSP"].value = outer.SerializeToString()

    return change


def admit(msp_id: str, described: configtx_pb2.Config) -> Change:
    """Return a function that adds an organisation to a channel configuration, editing it in place.

    Args:
        msp_id: The organisation.
        described: The configuration from which the organisation's definition is copied. configtxgen generates it for a
            consortium that includes the organisation.
    """

    def change(config: configtx_pb2.Config) -> None:
        described_members = described.channel_group.groups[MEMBERS].groups
        members = config.channel_group.groups[MEMBERS].groups
        if msp_id in described.channel_group.groups[ORDERING].groups:
            raise NetworkError(
                f"{msp_id} has orderers, but a channel can only add one orderer at a time",
                remedy="Admit it without orderers. It then runs `fabric-fl orderer add`.",
            )
        members[msp_id].CopyFrom(described_members[msp_id])

    return change


def admit_guest(msp_id: str, described: configtx_pb2.Config) -> Change:
    """Return a function like `admit` for a guest, a member without peers: no anchor peer, no Endorsement policy.

    Its own administrator can change its certificates, and nothing else.
    """

    def change(config: configtx_pb2.Config) -> None:
        admit(msp_id, described)(config)
        group = config.channel_group.groups[MEMBERS].groups[msp_id]
        del group.values["AnchorPeers"], group.policies[_ENDORSEMENT]
        for element in (group, *group.policies.values()):
            element.mod_policy = f"/Channel/{MEMBERS}/Admins"

    return change


def guests_of(config: configtx_pb2.Config) -> list[str]:
    """Return the members of a channel that have no policy for endorsements."""
    members = config.channel_group.groups[MEMBERS].groups
    return sorted(msp_id for msp_id in members if _ENDORSEMENT not in members[msp_id].policies)


def keeping_guests_out(change: Change, endorsement: str) -> Change:
    """Return a function that changes the members, and then lets only those with peers count in the majorities.

    Fabric's implicit policies, such as MAJORITY Endorsement, also count guests, the members without peers. So while a
    channel has guests, these policies list the other members instead. A custom signature policy is left unchanged.
    A policy that is marked as a list (`listed_policies`) lists the members even without guests.

    Args:
        change: Admits or dismisses a member.
        endorsement: `endorsement` of consortium.yaml.
    """
    rules = {"Admins": ("majority", "Admins"), "LifecycleEndorsement": ("majority", _ENDORSEMENT)}
    rules |= {_ENDORSEMENT: (endorsement, _ENDORSEMENT)} if endorsement in ("majority", "all", "any") else {}

    def both(config: configtx_pb2.Config) -> None:
        policies = config.channel_group.groups[MEMBERS].policies
        # Before the change, find the policies to regenerate: those that this code has generated, and implicit ones.
        ours = {name: rule for name, rule in rules.items() if policies[name].policy == _majority_policy(config, *rule)}
        for name in (name for name in policies if policies[name].policy.type == policies_pb2.Policy.IMPLICIT_META):
            meta = policies_pb2.ImplicitMetaPolicy.FromString(policies[name].policy.value)
            if meta.sub_policy in ("Admins", _ENDORSEMENT):
                ours[name] = (policies_pb2.ImplicitMetaPolicy.Rule.Name(meta.rule).lower(), meta.sub_policy)
        lists = listed_policies.plain_lists(config)
        change(config)
        for name, rule in ours.items():
            policies[name].policy.CopyFrom(_majority_policy(config, *rule))
        listed_policies.write_lists(config, lists)

    return both


def _majority_policy(config: configtx_pb2.Config, rule: str, sub_policy: str) -> policies_pb2.Policy:
    """Return the policy that needs a majority, all or any of the members that are not guests."""
    guests = guests_of(config)
    if not guests:
        meta = policies_pb2.ImplicitMetaPolicy(sub_policy=sub_policy, rule=rule.upper())
        return policies_pb2.Policy(type=policies_pb2.Policy.IMPLICIT_META, value=meta.SerializeToString())
    role = "peer" if sub_policy == _ENDORSEMENT else "admin"
    named = [f"'{each}.{role}'" for each in sorted(config.channel_group.groups[MEMBERS].groups) if each not in guests]
    needed = {"majority": len(named) // 2 + 1, "all": len(named), "any": 1}[rule]
    signatures = policydsl.parse(f"OutOf({needed}, {', '.join(named)})")
    return policies_pb2.Policy(type=policies_pb2.Policy.SIGNATURE, value=signatures.SerializeToString())


def orderer_owner_error(msp_id: str) -> NetworkError:
    """Return the error which says that an organisation cannot leave with its orderers, and what it must do first."""
    why, steps = orderers_first(msp_id)
    return NetworkError(why, remedy=" ".join(f"{number}. {step}" for number, step in enumerate(steps, 1)))


def dismiss(msp_id: str) -> Change:
    """Return a function that removes a member organisation from a channel configuration, editing it in place.

    The organisation's past records stay on the ledger.
    """

    def change(config: configtx_pb2.Config) -> None:
        members = config.channel_group.groups[MEMBERS].groups
        if msp_id not in members:
            raise NetworkError(f"{msp_id} is not a member of the channel")
        if msp_id in config.channel_group.groups[ORDERING].groups:
            raise NetworkError(
                f"{msp_id} runs orderers of this channel",
                remedy=f"`fabric-fl consortium dismiss {msp_id}` removes them too.",
            )
        del members[msp_id]

    return change


def renew_orderer(host: str, port: int, certificate: bytes) -> Change:
    """Return a function that replaces a Raft consenter's TLS certificate (PEM) in a channel configuration."""

    def change(config: configtx_pb2.Config) -> None:
        with raft_consenters(config) as consenters:
            renewed = [consenter for consenter in consenters if (consenter.host, consenter.port) == (host, port)]
            if not renewed:
                raise NetworkError(f"no orderer of the channel listens on {host}:{port}")
            for consenter in renewed:
                consenter.client_tls_cert = consenter.server_tls_cert = certificate

    return change


def move_orderer(msp_id: str, former: Collection[Address], address: Address, certificate: bytes) -> Change:
    """Return a function that gives the orderer at one of the `former` addresses a new one, and a certificate."""

    def change(config: configtx_pb2.Config) -> None:
        with raft_consenters(config) as consenters:
            for consenter in consenters:
                if Address(consenter.host, consenter.port) in former:
                    consenter.host, consenter.port = address.host, address.port
                    consenter.client_tls_cert = consenter.server_tls_cert = certificate
        value = config.channel_group.groups[ORDERING].groups[msp_id].values["Endpoints"]
        listed = map(Address.parse, channel_pb2.OrdererAddresses.FromString(value.value).addresses)
        now = [str(address if each in former else each) for each in listed]
        value.value = channel_pb2.OrdererAddresses(addresses=now).SerializeToString()

    return change


def move_anchor(msp_id: str, former: Collection[Address], address: Address) -> Change:
    """Return a function that gives an organisation's anchor peer at one of the `former` addresses a new one."""

    def change(config: configtx_pb2.Config) -> None:
        value = config.channel_group.groups[MEMBERS].groups[msp_id].values["AnchorPeers"]
        anchors = peer_pb2.AnchorPeers.FromString(value.value)
        for anchor in anchors.anchor_peers:
            if Address(anchor.host, anchor.port) in former:
                anchor.host, anchor.port = address.host, address.port
        value.value = anchors.SerializeToString()

    return change


@contextmanager
def raft_consenters(config: configtx_pb2.Config) -> Iterator[MutableSequence[configuration_pb2.Consenter]]:
    """Yield the Raft consenters for editing, and write them back into the configuration afterwards."""
    value = config.channel_group.groups[ORDERING].values["ConsensusType"]
    consensus = orderer_pb2.ConsensusType.FromString(value.value)
    metadata = configuration_pb2.ConfigMetadata.FromString(consensus.metadata)
    yield metadata.consenters
    consensus.metadata = metadata.SerializeToString()
    value.value = consensus.SerializeToString()


def _groups_of(config: configtx_pb2.Config, msp_id: str) -> Iterator[configtx_pb2.ConfigGroup]:
    """Yield an organisation's `ConfigGroup` in the Application and in the Orderer section of a channel configuration.

    Raises:
        NetworkError: Neither section lists the organisation.
    """
    listed = False
    for kind in (MEMBERS, ORDERING):
        groups = config.channel_group.groups[kind].groups
        if msp_id in groups:
            listed = True
            yield groups[msp_id]
    if not listed:
        raise NetworkError(f"{msp_id} is not a member of the channel")


def difference(channel: str, before: configtx_pb2.Config, after: configtx_pb2.Config) -> bytes:
    """Return the serialised `ConfigUpdate` between two channel configurations; it is the same on every machine.

    Raises:
        NetworkError: There is nothing to change.
    """
    delta = compute_update(channel, before, after)
    if delta is None:
        raise NetworkError("the channel's configuration already has this change", remedy="Nothing is left to do.")
    return bytes(delta.SerializeToString(deterministic=True))


def update(channel: str, before: configtx_pb2.Config, after: configtx_pb2.Config) -> bytes:
    """Return the unsigned transaction that changes a channel's configuration from `before` to `after`.

    Raises:
        NetworkError: There is nothing to change.
    """
    return transaction(channel, configtx_pb2.ConfigUpdateEnvelope(config_update=difference(channel, before, after)))


def transaction(channel: str, signed: configtx_pb2.ConfigUpdateEnvelope) -> bytes:
    """Wrap a configuration update in the envelope that `peer channel signconfigtx` and `update` read from a file."""
    header = common_pb2.ChannelHeader(type=common_pb2.CONFIG_UPDATE, channel_id=channel)
    payload = common_pb2.Payload(
        header=common_pb2.Header(channel_header=header.SerializeToString()),
        data=signed.SerializeToString(),
    )
    return bytes(common_pb2.Envelope(payload=payload.SerializeToString()).SerializeToString())
