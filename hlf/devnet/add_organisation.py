"""Add organisations to an existing devnet channel with a configuration block, as Fabric's orderer writes it.

The administrators of all members sign the update. No approval is needed, because devnet holds their keys and its
configuration lists the new organisations.
"""

from __future__ import annotations

from collections.abc import Sequence

from fabric_protos.common import common_pb2, configtx_pb2

from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.configdelta import compute_update
from hlf.channel.configvalidator import apply_update
from hlf.channel.signaturecache import SignatureCache
from hlf.devnet.genesis import AnchorPeers, member_group
from hlf.devnet.identity import Organization
from hlf.ledger.kvledger import KVLedger
from hlf.protoutil import Signer, create_signed_envelope, new_block, sign_block, signature_header


def admission_block(
    config: ChannelConfig,
    ledger: KVLedger,
    orderer: Signer,
    members: Sequence[Organization],
    newcomers: Sequence[Organization],
    anchor_peers: AnchorPeers,
) -> common_pb2.Block:
    """Build the signed configuration block that adds `newcomers` to the channel, to be appended to `ledger`."""
    after = configtx_pb2.Config()
    after.CopyFrom(config.config)
    for organization in newcomers:
        group = member_group(organization, anchor_peers[organization.msp_id])
        after.channel_group.groups["Application"].groups[organization.msp_id].CopyFrom(group)
    update = compute_update(config.channel_id, config.config, after)
    assert update is not None  # there are newcomers
    signed = configtx_pb2.ConfigUpdateEnvelope(config_update=update.SerializeToString(deterministic=True))
    for member in members:
        header = signature_header(member.admin.serialize()).SerializeToString()
        signed.signatures.add(signature_header=header, signature=member.admin.sign(header + signed.config_update))
    content = configtx_pb2.ConfigEnvelope(
        config=apply_update(config, signed, SignatureCache(config.msps)),
        last_update=create_signed_envelope(
            common_pb2.CONFIG_UPDATE, config.channel_id, members[0].admin, signed.SerializeToString()
        ),
    )
    envelope = create_signed_envelope(
        common_pb2.CONFIG, config.channel_id, orderer, content.SerializeToString(deterministic=True)
    )
    block = new_block(ledger.height, ledger.tip_hash, [envelope.SerializeToString()])
    sign_block(block, orderer, last_config=ledger.height)
    return block
