"""Channels with a configuration that `network up` would not write."""

from contextlib import contextmanager

from fabric_protos.common import common_pb2, configtx_pb2
from fabric_protos.msp import msp_config_pb2

from hlf.devnet.genesis import genesis_block
from hlf.devnet.identity import Organization
from hlf.protoutil import block_data_hash

ORDERER = Organization.create("orderer", "OrdererMSP", node_role="orderer")
_NOWHERE = ("localhost", 0)


def first_block(channel, members, change=lambda _: None):
    """Return a genesis block, after `change` has edited its configuration."""
    anchors = {each.msp_id: _NOWHERE for each in members}
    block = genesis_block(channel, members, ORDERER, orderer_address=_NOWHERE, anchor_peers=anchors)
    payload = common_pb2.Payload.FromString(common_pb2.Envelope.FromString(block.data.data[0]).payload)
    content = configtx_pb2.ConfigEnvelope.FromString(payload.data)
    change(content.config)
    payload.data = content.SerializeToString()
    block.data.data[0] = common_pb2.Envelope(payload=payload.SerializeToString()).SerializeToString()
    block.header.data_hash = block_data_hash(block.data)
    return block


@contextmanager
def edited_msp(config, msp_id):
    """Yield a member's `FabricMSPConfig`, and write it back into the configuration."""
    value = config.channel_group.groups["Application"].groups[msp_id].values["MSP"]
    msp = msp_config_pb2.FabricMSPConfig.FromString(msp_config_pb2.MSPConfig.FromString(value.value).config)
    yield msp
    value.value = msp_config_pb2.MSPConfig(config=msp.SerializeToString()).SerializeToString()
