"""Read and change a channel's Raft consenters: the orderers that its configuration lists, with their TLS certificates.

Raft changes its members one at a time. So each function here returns a single step, and is called again on the new
configuration until it returns None.

References:
    Fabric's documentation, *Reconfiguring a Raft ordering service*.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from fabric_protos.common import configtx_pb2, configuration_pb2, policies_pb2
from fabric_protos.orderer.etcdraft import configuration_pb2 as raft_pb2

from fabric_fl.network.consortium import Address
from fabric_fl.network.fabric.configupdate import MEMBERS, ORDERING, Change, raft_consenters, with_change
from fabric_fl.network.fabric.genesis import orderer_policies
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.topology import Orderer
from hlf import policydsl

_ADMINS = "Admins"


@dataclass(frozen=True)
class Consenter:
    """An orderer's address and its TLS certificate, in PEM."""

    address: Address
    certificate: str

    @cached_property
    def key(self) -> str:
        """The SHA-256 of its public key. Fabric identifies an orderer by that key, which outlasts a renewal."""
        key = x509.load_pem_x509_certificate(self.certificate.encode()).public_key()
        return hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).hexdigest()

    def is_issued_by(self, root: bytes) -> bool:
        """Return whether the CA with this root certificate has issued its certificate."""
        try:
            certificate = x509.load_pem_x509_certificate(self.certificate.encode())
            certificate.verify_directly_issued_by(x509.load_pem_x509_certificate(root))
        except (ValueError, TypeError, InvalidSignature):
            return False
        return True


def consenters_of(config: configtx_pb2.Config, root: bytes | None = None) -> list[Consenter]:
    """Return a channel's consenters, or those of the organisation with this root certificate.

    An organisation can change its own endpoints and roots in the configuration, and could so claim another's orderer.
    `root` must therefore be the certificate that this machine stored when the organisation joined.
    """
    with raft_consenters(with_change(config, lambda _: None)) as listed:
        consenters = [Consenter(Address(each.host, each.port), each.server_tls_cert.decode()) for each in listed]
    return [each for each in consenters if root is None or each.is_issued_by(root)]


def local_consenter(orderer: Orderer, layout: FabricLayout) -> Consenter:
    """Return an orderer of this machine as the channel would list it."""
    return Consenter(orderer.address, (layout.node(orderer.name) / "tls" / "server.crt").read_text())


def next_step(config: configtx_pb2.Config, msp_id: str, root: bytes, wanted: Sequence[Consenter]) -> Change | None:
    """Return the next change that leads to `wanted` as an organisation's consenters; None if it has exactly these.

    A consenter is removed before its replacement is added. In one step, Fabric would take the two for the same Raft
    node with a new certificate, and expect it to remember the old one's votes.
    """
    present = consenters_of(config, root)
    removed = next((each for each in present if each.key not in {other.key for other in wanted}), None)
    added = next((each for each in wanted if each.key not in {other.key for other in present}), None)
    if removed is None and added is None:
        return None
    kept = [each for each in present if each != removed]

    def change(config: configtx_pb2.Config) -> None:
        with raft_consenters(config) as listed:
            if removed is not None:
                del listed[[each.server_tls_cert.decode() for each in listed].index(removed.certificate)]
            elif added is not None:
                pem, (host, port) = added.certificate.encode(), (added.address.host, added.address.port)
                listed.append(raft_pb2.Consenter(host=host, port=port, client_tls_cert=pem, server_tls_cert=pem))
        _set_endpoints(config, msp_id, [str(each.address) for each in wanted or kept])

    return change


def _set_endpoints(config: configtx_pb2.Config, msp_id: str, addresses: Sequence[str]) -> None:
    """List a member among the ordering organisations with these addresses, or remove it if there are none."""
    ordering = config.channel_group.groups[ORDERING].groups
    if not addresses:
        ordering.pop(msp_id, None)
        return
    if msp_id not in ordering:
        group = ordering[msp_id]
        group.values["MSP"].value = config.channel_group.groups[MEMBERS].groups[msp_id].values["MSP"].value
        for name, rule in orderer_policies(msp_id).items():
            policy = group.policies[name].policy
            policy.type, policy.value = policies_pb2.Policy.SIGNATURE, policydsl.parse(rule).SerializeToString()
        for element in (group, group.values["MSP"], group.values["Endpoints"], *group.policies.values()):
            element.mod_policy = _ADMINS
    endpoints = configuration_pb2.OrdererAddresses(addresses=addresses)
    ordering[msp_id].values["Endpoints"].value = endpoints.SerializeToString()


def fault_tolerance(count: int) -> str:
    """Return a sentence if this many orderers cannot lose one; otherwise ""."""
    if count == 1:
        return "the channel has one orderer: it stops when that fails, and cannot continue if its disk is lost"
    return "the channel has two orderers: it stops when either fails" if count == 2 else ""
