"""Add and remove members of a Fabric channel: each member computes the configuration update itself, and signs it.

The signatures are those that `peer channel signconfigtx` makes. They are collected on the ledger until the channel's
policy is satisfied; then any member's administrator sends them to an orderer.
"""

from __future__ import annotations

import base64
import binascii
import dataclasses
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from fabric_protos.common import common_pb2, configtx_pb2
from google.protobuf.message import DecodeError

from fabric_fl.network.consortium import Address, Guest, Organisation
from fabric_fl.network.errors import NetworkError
from fabric_fl.network.fabric import bootstrap_bundle, configupdate, consenters
from fabric_fl.network.fabric.channel import admin_environment, submit_config_update
from fabric_fl.network.fabric.genesis import make_genesis
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.open_network import open_network
from fabric_fl.network.fabric.topology import Peer, Topology, load_topology
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.configvalidator import ConfigUpdateRefused, apply_update
from hlf.channel.signaturecache import SignatureCache
from hlf.identity import Identity, InvalidIdentity, SigningIdentity
from hlf.protoutil import signature_header


class ChannelMembers:
    """Reads and changes the channel's membership as the administrator of one member.

    Args:
        home: The directory of the member's network.
        msp_id: The member's MSP ID.

    Raises:
        NoNetworkError: There is no network in `home`.
        EngineError: The network does not run on Fabric, or Fabric's programs are not found.
        NetworkError: The organisation has been dismissed.
    """

    def __init__(self, home: Path, msp_id: str) -> None:
        self._msp_id = msp_id
        self._network = open_network(home, "peer", "configtxgen")
        self._channel = self._network.plan.consortium.channel
        if msp_id not in self._network.plan.consortium.msp_ids:
            raise NetworkError(f"{msp_id} has no peer in this network", remedy="Pass a present member's --profile.")

    def current_config(self) -> ChannelConfig:
        """Return the channel's present configuration, as the member's own peer has it."""
        with tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder:
            path = Path(folder) / "config.block"
            arguments = ("channel", "fetch", "config", path, "-c", self._channel)
            self._network.tools.run("peer", *arguments, environment=admin_environment(self._network.home, self._peer))
            return ChannelConfig.from_block(common_pb2.Block.FromString(path.read_bytes()))

    def admission(self, now: ChannelConfig, newcomer: Organisation | Guest, root: str) -> bytes:
        """Return the serialised channel configuration update that adds a newcomer, as configtxgen defines it.

        Args:
            now: The channel's present configuration.
            newcomer: The organisation's future entry in consortium.yaml.
            root: Its root certificate, in PEM.

        Raises:
            ExchangeError: `root` is not a CA certificate.
        """
        network = self._network
        admit = configupdate.admit
        if isinstance(newcomer, Guest):  # A guest runs no peer. configtxgen needs one, which `admit_guest` removes.
            nowhere, admit = Address("localhost", 1), configupdate.admit_guest
            newcomer = Organisation(newcomer.name, newcomer.msp_id, (nowhere,), nowhere, nowhere)
        consortium = network.plan.consortium
        grown = dataclasses.replace(consortium, organisations=(*consortium.organisations, newcomer))
        # work in a copy, so that a declined request leaves no files behind
        with tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder:
            layout = FabricLayout(Path(folder))
            _copy_public_certificates(network.layout, layout, network.topology)
            topology = load_topology(grown, layout)
            bootstrap_bundle.store_certificates(part_of_newcomer(newcomer, root), topology, layout)
            path = layout.root / "described.block"
            make_genesis(network.tools, grown, topology, layout, path)
            described = configupdate.config_of(path.read_bytes())
        return self._compute_config_update(now, admit(newcomer.msp_id, described))

    def dismissal(self, now: ChannelConfig, msp_id: str) -> bytes:
        """Return the next serialised channel configuration update that removes a member with its orderers.

        Each update removes one orderer, and the last one also the member.

        Raises:
            NetworkError: The organisation is not a member of the channel, or no other member runs an orderer.
        """
        if msp_id not in now.orderer_organizations:
            return self._compute_config_update(now, configupdate.dismiss(msp_id))
        if self.is_needed_for_ordering(now, msp_id):
            raise configupdate.orderer_owner_error(msp_id)
        root = self._root(msp_id)
        remove_orderer = consenters.next_step(now.config, msp_id, root, ())

        def change(config: configtx_pb2.Config) -> None:
            if remove_orderer is not None:
                remove_orderer(config)
            ordering = config.channel_group.groups[configupdate.ORDERING].groups
            if consenters.consenters_of(config, root):  # Changing its addresses would need the member's own signature.
                ordering[msp_id].CopyFrom(now.config.channel_group.groups[configupdate.ORDERING].groups[msp_id])
            else:
                ordering.pop(msp_id, None)
                configupdate.dismiss(msp_id)(config)

        return self._compute_config_update(now, change)

    def is_needed_for_ordering(self, now: ChannelConfig, msp_id: str) -> bool:
        """Return whether a member runs all of the channel's orderers."""
        if msp_id not in now.orderer_organizations:
            return False
        own = consenters.consenters_of(now.config, self._root(msp_id))
        return own == consenters.consenters_of(now.config)

    def orderer_change(self, now: ChannelConfig, msp_id: str, wanted: Sequence[consenters.Consenter]) -> bytes:
        """Return the next serialised channel configuration update that gives a member the `wanted` orderers."""
        change = consenters.next_step(now.config, msp_id, self._root(msp_id), wanted) or (lambda _: None)
        return configupdate.difference(self._channel, now.config, configupdate.with_change(now.config, change))

    def _root(self, msp_id: str) -> bytes:
        """Return the root certificate that this machine stored when a member joined."""
        for authority in self._network.topology.authorities:
            if authority.msp_id == msp_id:
                return self._network.layout.ca_certificate(authority.name).read_bytes()
        raise NetworkError(f"{msp_id} is not in your consortium.yaml yet", remedy="Run `fabric-fl consortium follow`.")

    def _compute_config_update(self, now: ChannelConfig, change: configupdate.Change) -> bytes:
        change = configupdate.keeping_guests_out(change, self._network.plan.consortium.endorsement)
        return configupdate.difference(self._channel, now.config, configupdate.with_change(now.config, change))

    def send(self, now: ChannelConfig, change: bytes, signatures: Mapping[str, str]) -> bool:
        """Submit a channel configuration update to the orderers if it has enough signatures; return whether it had."""
        signed = signed_update(now, change, signatures)
        if signed is None:
            return False
        network = self._network
        submit_config_update(
            *(network.tools, network.home, self._peer, network.topology, self._channel),
            configupdate.transaction(self._channel, signed),
            is_done=lambda: self.current_config().config.sequence > now.config.sequence,  # another member was faster
        )
        return True

    @property
    def _peer(self) -> Peer:
        """The first peer of this member, as whose administrator it acts."""
        return next(peer for peer in self._network.topology.peers if peer.msp_id == self._msp_id)


def signed_update(
    now: ChannelConfig, change: bytes, signatures: Mapping[str, str]
) -> configtx_pb2.ConfigUpdateEnvelope | None:
    """Return a channel configuration update in an envelope with its valid signatures; None if too few have signed.

    Args:
        now: The channel's present configuration, whose policies say which signatures are needed.
        change: The serialised configuration update.
        signatures: Administrators' signatures, as `sign` returns them. Signatures on another update are ignored.
    """
    signed = configtx_pb2.ConfigUpdateEnvelope(config_update=change)
    signed.signatures.extend(
        signature for text in signatures.values() if (signature := _verified_signature(text, change)) is not None
    )
    try:
        apply_update(now, signed, SignatureCache(now.msps))
    except ConfigUpdateRefused:
        return None
    return signed


def sign(change: bytes, administrator: SigningIdentity) -> str:
    """Sign a channel configuration update as an administrator; return signature and certificate in base64."""
    header = signature_header(administrator.serialize()).SerializeToString()
    signature = configtx_pb2.ConfigSignature(
        signature_header=header, signature=administrator.sign(header + change)
    ).SerializeToString()
    return base64.b64encode(signature).decode()


def is_signed(text: str, change: bytes) -> bool:
    """Return whether `text` is a valid base64 signature on the serialised channel configuration update `change`.

    The update is computed from the channel's current configuration. If that configuration changes, signatures that were
    made earlier no longer match.
    """
    return _verified_signature(text, change) is not None


def _verified_signature(text: str, change: bytes) -> configtx_pb2.ConfigSignature | None:
    try:
        signature = configtx_pb2.ConfigSignature.FromString(base64.b64decode(text, validate=True))
        creator = common_pb2.SignatureHeader.FromString(signature.signature_header).creator
        good = Identity.deserialize(creator).verify(signature.signature_header + change, signature.signature)
    except (binascii.Error, DecodeError, InvalidIdentity):
        return None
    return signature if good else None


def part_of_newcomer(newcomer: Organisation, root: str) -> dict[str, Any]:
    """Return a newcomer's name, MSP ID and root certificate, without orderers, as `store_certificates` takes them."""
    return {"organisation": newcomer.name, "msp_id": newcomer.msp_id, "root": root, "orderers": {}}


def _copy_public_certificates(layout: FabricLayout, to: FabricLayout, topology: Topology) -> None:
    """Copy the certificates that configtxgen reads, without any keys."""
    for authority in topology.authorities:
        shutil.copytree(layout.msp(authority.organisation), to.msp(authority.organisation))
    for orderer in topology.orderers:
        certificate = Path("tls", "server.crt")
        (to.node(orderer.name) / "tls").mkdir(parents=True)
        shutil.copyfile(layout.node(orderer.name) / certificate, to.node(orderer.name) / certificate)
