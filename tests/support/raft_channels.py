"""Orderers with real certificates, and a channel's configuration that lists them."""

from __future__ import annotations

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from fabric_protos.common import common_pb2, configtx_pb2, configuration_pb2
from fabric_protos.orderer import configuration_pb2 as orderer_pb2
from fabric_protos.orderer.etcdraft import configuration_pb2 as raft_pb2

from fabric_fl.network.consortium import Address
from fabric_fl.network.fabric.consenters import Consenter
from hlf.certificates import certificate_pem
from hlf.devnet.identity import Organization, issue_server_certificate

_AUTHORITIES = {name: Organization.create(name.lower(), name).tls_ca for name in ("A", "B", "C")}
ROOTS = {name: certificate_pem(authority.certificate) for name, authority in _AUTHORITIES.items()}


def new_orderer(member: str, address: str) -> Consenter:
    """Return an orderer of the member A, B or C, with a new key."""
    issued = issue_server_certificate(_AUTHORITIES[member], "orderer")
    return Consenter(Address.parse(address), issued.certificate_pem.decode())


def with_key_of(other: Consenter, member: str, address: str) -> Consenter:
    """Return an orderer whose certificate the member's CA has issued for another orderer's public key."""
    authority, original = _AUTHORITIES[member], x509.load_pem_x509_certificate(other.certificate.encode())
    builder = x509.CertificateBuilder(
        authority.certificate.subject,
        original.subject,
        original.public_key(),
        1,
        original.not_valid_before_utc,
        original.not_valid_after_utc,
    )
    return Consenter(
        Address.parse(address), certificate_pem(builder.sign(authority.private_key, hashes.SHA256())).decode()
    )


def channel_with(**orderers: list[Consenter]) -> configtx_pb2.Config:
    """Return the configuration of a channel whose members are A, B and C, with the orderers of each."""
    config, metadata = configtx_pb2.Config(), raft_pb2.ConfigMetadata()
    groups = config.channel_group.groups
    for name, root in ROOTS.items():
        groups["Application"].groups[name].values["MSP"].value = root
    for name, own in orderers.items():
        values = groups["Orderer"].groups[name].values
        values["MSP"].value = ROOTS[name]
        endpoints = configuration_pb2.OrdererAddresses(addresses=[str(each.address) for each in own])
        values["Endpoints"].value = endpoints.SerializeToString()
        for each in own:
            pem = each.certificate.encode()
            metadata.consenters.add(**vars(each.address), client_tls_cert=pem, server_tls_cert=pem)
    consensus = orderer_pb2.ConsensusType(type="etcdraft", metadata=metadata.SerializeToString())
    groups["Orderer"].values["ConsensusType"].value = consensus.SerializeToString()
    return config


def block_with(config: configtx_pb2.Config) -> bytes:
    """Return a configuration block, without signatures."""
    header = common_pb2.Header(channel_header=common_pb2.ChannelHeader(type=common_pb2.CONFIG).SerializeToString())
    payload = common_pb2.Payload(header=header, data=configtx_pb2.ConfigEnvelope(config=config).SerializeToString())
    envelope = common_pb2.Envelope(payload=payload.SerializeToString())
    return common_pb2.Block(data=common_pb2.BlockData(data=[envelope.SerializeToString()])).SerializeToString()
