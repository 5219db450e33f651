"""Changes of a channel's configuration: what an update holds, and that applying it gives what was wanted."""

import pytest
from config_updates import TREES, Group, applied
from fabric_protos.common import common_pb2, configtx_pb2
from fabric_protos.msp import msp_config_pb2
from fabric_protos.orderer import configuration_pb2 as orderer_pb2
from fabric_protos.orderer.etcdraft import configuration_pb2
from hypothesis import given

from fabric_fl.network import NetworkError
from fabric_fl.network.fabric import configupdate
from fabric_fl.network.fabric.configupdate import config_of, update


def delta_of(envelope):
    payload = common_pb2.Payload.FromString(common_pb2.Envelope.FromString(envelope).payload)
    header = common_pb2.ChannelHeader.FromString(payload.header.channel_header)
    assert (header.type, header.channel_id) == (common_pb2.CONFIG_UPDATE, "fl")
    outer = configtx_pb2.ConfigUpdateEnvelope.FromString(payload.data)
    assert not outer.signatures
    return configtx_pb2.ConfigUpdate.FromString(outer.config_update)


def without_versions(group):
    copy = Group(mod_policy=group.mod_policy)
    for name, value in group.values.items():
        copy.values[name].CopyFrom(value)
        copy.values[name].version = 0
    for name, policy in group.policies.items():
        copy.policies[name].CopyFrom(policy)
        copy.policies[name].version = 0
    for name, inner in group.groups.items():
        copy.groups[name].CopyFrom(without_versions(inner))
    return copy


@given(TREES, TREES)
def test_an_update_turns_any_configuration_into_any_other(before, after):
    old, new = configtx_pb2.Config(channel_group=before), configtx_pb2.Config(channel_group=after)
    if without_versions(before) == without_versions(after):
        with pytest.raises(NetworkError, match="already has this change"):
            update("fl", old, new)
        return

    delta = delta_of(update("fl", old, new))

    result = applied(before, delta.read_set, delta.write_set)
    assert without_versions(result) == without_versions(after)


@pytest.fixture
def config():
    """Two members, of whom the first also orders."""
    config = configtx_pb2.Config()
    member = msp_config_pb2.FabricMSPConfig(name="Org1MSP", root_certs=[b"root"], revocation_list=[b"old"])
    value = msp_config_pb2.MSPConfig(config=member.SerializeToString()).SerializeToString()
    for kind, name in (("Application", "Org1MSP"), ("Application", "Org2MSP"), ("Orderer", "Org1MSP")):
        config.channel_group.groups[kind].groups[name].values["MSP"].value = value
    consenters = [configuration_pb2.Consenter(host=host, port=7050, server_tls_cert=b"1") for host in ("a", "b")]
    metadata = configuration_pb2.ConfigMetadata(consenters=consenters).SerializeToString()
    consensus = orderer_pb2.ConsensusType(type="etcdraft", metadata=metadata).SerializeToString()
    config.channel_group.groups["Orderer"].values["ConsensusType"].value = consensus
    return config


def members(config, kind="Application"):
    return config.channel_group.groups[kind].groups


def msp(group):
    outer = msp_config_pb2.MSPConfig.FromString(group.values["MSP"].value)
    return msp_config_pb2.FabricMSPConfig.FromString(outer.config)


def test_revocation_list_replaces_the_old_one_in_every_group_of_the_organisation(config):
    after = configupdate.with_change(config, configupdate.revoke("Org1MSP", b"new"))

    for kind in ("Application", "Orderer"):
        assert list(msp(members(after, kind)["Org1MSP"]).revocation_list) == [b"new"]
        assert list(msp(members(after, kind)["Org1MSP"]).root_certs) == [b"root"]
    assert list(msp(members(after)["Org2MSP"]).revocation_list) == [b"old"]
    assert list(msp(members(config)["Org1MSP"]).revocation_list) == [b"old"], "what was given stays as it is"


def test_admit_adds_a_member_and_dismiss_removes_it(config):
    described = configtx_pb2.Config()
    described.channel_group.groups["Application"].groups["Org3MSP"].mod_policy = "Admins"

    more = configupdate.with_change(config, configupdate.admit("Org3MSP", described))
    fewer = configupdate.with_change(more, configupdate.dismiss("Org3MSP"))

    assert set(members(more)) == {"Org1MSP", "Org2MSP", "Org3MSP"}
    assert fewer == config


def test_organisation_with_orderers_cannot_be_admitted_or_dismissed_in_one_step(config):
    with pytest.raises(NetworkError, match="Org1MSP runs orderers"):
        configupdate.with_change(config, configupdate.dismiss("Org1MSP"))
    with pytest.raises(NetworkError, match="Org1MSP has orderers"):
        configupdate.with_change(configtx_pb2.Config(), configupdate.admit("Org1MSP", config))


def test_renew_orderer_replaces_the_consenters_certificate(config):
    after = configupdate.with_change(config, configupdate.renew_orderer("b", 7050, b"2"))

    consensus = orderer_pb2.ConsensusType.FromString(
        after.channel_group.groups["Orderer"].values["ConsensusType"].value
    )
    consenters = configuration_pb2.ConfigMetadata.FromString(consensus.metadata).consenters
    assert [(consenter.host, consenter.client_tls_cert, consenter.server_tls_cert) for consenter in consenters] == [
        ("a", b"", b"1"),
        ("b", b"2", b"2"),
    ]


@pytest.mark.parametrize(
    "change",
    [
        configupdate.revoke("Org9MSP", b""),
        configupdate.dismiss("Org9MSP"),
        configupdate.renew_orderer("b", 1, b""),
    ],
)
def test_change_of_an_unknown_member_or_orderer_is_rejected(config, change):
    with pytest.raises(NetworkError, match=r"Org9MSP is not a member|no orderer of the channel listens on b:1"):
        configupdate.with_change(config, change)


@pytest.mark.parametrize("block", [b"", b"\xff", common_pb2.Block(data=common_pb2.BlockData(data=[b"\xff"]))])
def test_a_block_without_configuration_is_refused(block):
    with pytest.raises(NetworkError, match="configuration"):
        config_of(block if isinstance(block, bytes) else block.SerializeToString())
