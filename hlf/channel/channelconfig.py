"""Parse a channel's configuration: its organisations' MSPs, its policies and the orderer's batch settings.

The configuration is stored in the genesis block and in every later configuration block. `ChannelConfig.from_block`
reads either kind.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any

from cryptography import x509
from fabric_protos.common import common_pb2, configtx_pb2, configuration_pb2, policies_pb2
from fabric_protos.msp import identities_pb2, msp_config_pb2
from fabric_protos.orderer import configuration_pb2 as orderer_pb2
from fabric_protos.peer import configuration_pb2 as peer_pb2
from fabric_protos.peer import policy_pb2
from google.protobuf.message import Message

from hlf.channel.policies import ImplicitMetaPolicy, InvalidPolicy, Policy, RejectPolicy, SignaturePolicy
from hlf.identity import NODE_OUS, Identity
from hlf.msp import MSP, MSPManager, OUIdentifier
from hlf.protoutil import MalformedMessage, unmarshal, unpack_envelope

_SECONDS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_DURATION = re.compile(r"([0-9]*\.?[0-9]+)(ns|us|µs|ms|s|m|h)")


class InvalidChannelConfig(ValueError):  # noqa: N818 -- what it is
    """A block that holds no configuration, or one that cannot be understood."""


@dataclass(frozen=True)
class BatchSettings:
    """When the orderer cuts a block; the defaults are those of Fabric's sample configuration.

    Attributes:
        max_message_count: Maximum number of transactions in a block.
        absolute_max_bytes: Maximum size of a transaction.
        preferred_max_bytes: Maximum size of a block, unless it holds a single larger transaction.
        timeout: Seconds to wait for more transactions.
    """

    max_message_count: int = 500
    absolute_max_bytes: int = 10 * 1024 * 1024
    preferred_max_bytes: int = 2 * 1024 * 1024
    timeout: float = 2.0


@dataclass(frozen=True)
class ChannelConfig:
    """A channel's parsed configuration.

    Attributes:
        channel_id: The channel's name.
        config: The protobuf message, as ``cscc`` returns it.
        msps: Every organisation's MSP, the orderer's included.
        policies: The policies by path, such as ``/Channel/Application/Writers``.
        organizations: MSP ids of the application's organisations, sorted.
        orderer_organizations: MSP ids of the ordering organisations, sorted.
        orderer_addresses: ``host:port`` of each orderer.
        consenters: The serialised identity of each orderer of a SmartBFT channel, by the number that it signs with.
        anchor_peers: ``(host, port)`` pairs by MSP id.
        batch: The orderer's settings for cutting blocks.
        idemix_organizations: MSP ids of the organisations with Idemix identities, which cannot be verified here. They
            are in neither `msps` nor `organizations`.
    """

    channel_id: str
    config: configtx_pb2.Config
    msps: MSPManager
    policies: Mapping[str, Policy]
    organizations: tuple[str, ...]
    orderer_organizations: tuple[str, ...]
    orderer_addresses: tuple[str, ...]
    consenters: Mapping[int, bytes]
    anchor_peers: Mapping[str, tuple[tuple[str, int], ...]]
    batch: BatchSettings
    idemix_organizations: frozenset[str] = frozenset()

    @classmethod
    def from_block(cls, block: common_pb2.Block) -> ChannelConfig:
        """Parse a channel's MSPs, policies and orderer settings from a configuration block.

        Raises:
            InvalidChannelConfig: The block holds no channel configuration, or an incomplete one.
        """
        try:
            if len(block.data.data) != 1:
                raise InvalidChannelConfig(f"a configuration block holds one transaction, not {len(block.data.data)}")
            envelope = unpack_envelope(block.data.data[0])
            if envelope.channel_header.type != common_pb2.CONFIG:
                raise InvalidChannelConfig("the block's transaction is not a configuration")
            config = unmarshal(configtx_pb2.ConfigEnvelope, envelope.payload.data).config
            return cls.from_config(envelope.channel_header.channel_id, config)
        except (MalformedMessage, InvalidPolicy) as error:
            raise InvalidChannelConfig(f"the block's configuration cannot be read: {error}") from error

    @classmethod
    def from_config(cls, channel_id: str, config: configtx_pb2.Config) -> ChannelConfig:
        """Parse a channel's MSPs, policies and orderer settings from a `Config` protobuf message."""
        root = config.channel_group
        if not {"Application", "Orderer"} <= set(root.groups):
            raise InvalidChannelConfig("the configuration lacks its application's or its orderer's group")
        application, orderer = root.groups["Application"], root.groups["Orderer"]
        capabilities = set(_parse_config_value(root, "Capabilities", configuration_pb2.Capabilities).capabilities)
        application_msps, orderer_msps = (
            {name: _read_msp(name, group, capabilities) for name, group in part.groups.items() if _is_x509(group)}
            for part in (application, orderer)
        )
        policies: dict[str, Policy] = {}
        _read_policies(root, "/Channel", policies)
        addresses = [
            address
            for _, group in sorted(orderer.groups.items())
            for address in _parse_config_value(group, "Endpoints", configuration_pb2.OrdererAddresses).addresses
        ]
        anchors = {
            application_msps[name].msp_id: tuple(
                (peer.host, peer.port)
                for peer in _parse_config_value(group, "AnchorPeers", peer_pb2.AnchorPeers).anchor_peers
            )
            for name, group in application.groups.items()
            if name in application_msps
        }
        return cls(
            channel_id=channel_id,
            config=config,
            msps=MSPManager({msp.msp_id: msp for msp in (*application_msps.values(), *orderer_msps.values())}),
            policies=MappingProxyType(policies),
            organizations=tuple(sorted(msp.msp_id for msp in application_msps.values())),
            orderer_organizations=tuple(sorted(msp.msp_id for msp in orderer_msps.values())),
            orderer_addresses=tuple(addresses),
            consenters=MappingProxyType(_read_consenters(orderer)),
            anchor_peers=MappingProxyType(anchors),
            batch=_read_orderer_batch_settings(orderer),
            idemix_organizations=frozenset(
                _parse_fabric_msp_config(group).name for group in application.groups.values() if not _is_x509(group)
            ),
        )

    def policy(self, path: str) -> Policy:
        """Return the channel policy at a path, or one that rejects everyone if there is none.

        A relative path starts from `/Channel/Application`.
        """
        absolute = path if path.startswith("/") else f"/Channel/Application/{path}"
        return self.policies.get(absolute, RejectPolicy())

    def organization_path(self, msp_id: str) -> str | None:
        """Return the path of a member's configuration group, which uses its name, not its MSP id; None if unknown."""
        for name, group in sorted(self.config.channel_group.groups["Application"].groups.items()):
            if _parse_fabric_msp_config(group).name == msp_id:
                return f"/Channel/Application/{name}"
        return None

    def evaluate(self, path: str, identities: Sequence[Identity]) -> bool:
        """Return whether identities whose signatures have been verified satisfy the policy at ``path``."""
        return self.policy(path).evaluate(identities, self.msps)

    def endorsement_policy(self, application_policy: bytes) -> Policy:
        """Return the policy that a chaincode definition's validation parameter names.

        Raises:
            InvalidPolicy: The parameter is not an ``ApplicationPolicy``, or names a policy that the channel lacks.
        """
        try:
            message = unmarshal(policy_pb2.ApplicationPolicy, application_policy)
        except MalformedMessage as error:
            raise InvalidPolicy(str(error)) from error
        kind = message.WhichOneof("Type")
        if kind == "signature_policy":
            return SignaturePolicy(message.signature_policy)
        if kind == "channel_config_policy_reference":
            policy = self.policy(message.channel_config_policy_reference)
            if not isinstance(policy, RejectPolicy):
                return policy
            raise InvalidPolicy(f"the channel has no policy {message.channel_config_policy_reference!r}")
        raise InvalidPolicy("the endorsement policy is empty")


def msp_configs(config: configtx_pb2.Config) -> Iterator[tuple[tuple[str, str], Any]]:
    """Yield the section and name of each organisation's group in a configuration, with its `FabricMSPConfig`."""
    for section, part in config.channel_group.groups.items():
        for name, group in part.groups.items():
            yield (section, name), _parse_fabric_msp_config(group)


def _parse_config_value(group: configtx_pb2.ConfigGroup, key: str, message_type: type[Message]) -> Any:
    return unmarshal(message_type, group.values[key].value if key in group.values else b"")


def _is_x509(group: configtx_pb2.ConfigGroup) -> bool:
    return bool(_parse_config_value(group, "MSP", msp_config_pb2.MSPConfig).type == 0)


def _parse_fabric_msp_config(group: configtx_pb2.ConfigGroup) -> Any:
    """Return an organisation's `FabricMSPConfig`. That of an Idemix organisation has only its name."""
    content = _parse_config_value(group, "MSP", msp_config_pb2.MSPConfig).config
    if _is_x509(group):
        return unmarshal(msp_config_pb2.FabricMSPConfig, content)
    return msp_config_pb2.FabricMSPConfig(name=unmarshal(msp_config_pb2.IdemixMSPConfig, content).name)


def _read_msp(name: str, group: configtx_pb2.ConfigGroup, capabilities: set[str]) -> MSP:
    """Build an organisation's `MSP` from its configuration group and the channel's capabilities."""
    config = _parse_fabric_msp_config(group)
    try:
        return MSP(
            config.name,
            [x509.load_pem_x509_certificate(pem) for pem in config.root_certs],
            [x509.load_pem_x509_certificate(pem) for pem in config.tls_root_certs],
            [x509.load_pem_x509_certificate(pem) for pem in config.intermediate_certs],
            [_read_crl(crl) for crl in config.revocation_list],
            ed25519_keys="V3_0" in capabilities,
            node_ous=_read_node_ous(config.fabric_node_ous, capabilities),
            admins=[x509.load_pem_x509_certificate(pem) for pem in config.admins],
            units=[_read_unit(unit) for unit in config.organizational_unit_identifiers],
            hash_family=config.crypto_config.signature_hash_family or "SHA2",
            identifier_hash=config.crypto_config.identity_identifier_hash_function or "SHA256",
        )
    except ValueError as error:
        raise InvalidChannelConfig(f"organisation {name}: {error}") from error


def _read_crl(content: bytes) -> x509.CertificateRevocationList:
    return x509.load_pem_x509_crl(content) if b"-----BEGIN" in content else x509.load_der_x509_crl(content)


def _read_node_ous(config: msp_config_pb2.FabricNodeOUs, capabilities: set[str]) -> dict[str, OUIdentifier]:
    """Return the OU of each role that has one. NodeOUs came with V1_1, and those of admins and orderers with V1_4_3."""
    if not config.enable or not capabilities:
        return {}
    roles = ("client", "peer") if capabilities <= {"V1_1", "V1_3", "V1_4_2"} else NODE_OUS
    fields = {field.name.removesuffix("_ou_identifier"): value for field, value in config.ListFields()}
    return {role: _read_unit(fields[role]) for role in roles if role in fields}


def _read_unit(unit: msp_config_pb2.FabricOUIdentifier) -> OUIdentifier:
    issuer = x509.load_pem_x509_certificate(unit.certificate) if unit.certificate else None
    return OUIdentifier(unit.organizational_unit_identifier, issuer)


def _read_policies(group: configtx_pb2.ConfigGroup, path: str, into: dict[str, Policy]) -> None:
    """Collect the policies of a channel configuration group and its subgroups in `into`, by path.

    Subgroups come first, because implicit meta policies refer to their policies.
    """
    for name, child in group.groups.items():
        _read_policies(child, f"{path}/{name}", into)
    for name, entry in group.policies.items():
        policy = entry.policy
        if policy.type == policies_pb2.Policy.SIGNATURE:
            into[f"{path}/{name}"] = SignaturePolicy.from_bytes(policy.value)
        elif policy.type == policies_pb2.Policy.IMPLICIT_META:
            meta = unmarshal(policies_pb2.ImplicitMetaPolicy, policy.value)
            below = (f"{path}/{child}/{meta.sub_policy}" for child in sorted(group.groups))
            subs = tuple(into.get(each, RejectPolicy()) for each in below)
            into[f"{path}/{name}"] = ImplicitMetaPolicy(meta.rule, meta.sub_policy, subs)
        else:
            raise InvalidPolicy(f"{path}/{name}: policies of type {policy.type} are not understood")


def _read_consenters(orderer: configtx_pb2.ConfigGroup) -> dict[int, bytes]:
    consenters = _parse_config_value(orderer, "Orderers", configuration_pb2.Orderers).consenter_mapping
    return {
        principal.id: identities_pb2.SerializedIdentity(
            mspid=principal.msp_id, id_bytes=principal.identity
        ).SerializeToString()
        for principal in consenters
    }


def _read_orderer_batch_settings(orderer: configtx_pb2.ConfigGroup) -> BatchSettings:
    size = _parse_config_value(orderer, "BatchSize", orderer_pb2.BatchSize)
    timeout = _parse_config_value(orderer, "BatchTimeout", orderer_pb2.BatchTimeout).timeout
    return BatchSettings(
        max_message_count=size.max_message_count,
        absolute_max_bytes=size.absolute_max_bytes,
        preferred_max_bytes=size.preferred_max_bytes,
        timeout=_parse_duration(timeout),
    )


def _parse_duration(duration: str) -> float:
    parts = list(_duration_parts(duration))
    if not parts:
        raise InvalidChannelConfig(f"{duration!r} is not a duration")
    return sum(parts)


def _duration_parts(duration: str) -> Iterator[float]:
    """Yield the seconds of each part of a Go duration, such as 60 and 30 for ``1m30s``."""
    position = 0
    while position < len(duration):
        match = _DURATION.match(duration, position)
        if match is None:
            raise InvalidChannelConfig(f"{duration!r} is not a duration")
        yield float(match[1]) * _SECONDS[match[2]]
        position = match.end()
