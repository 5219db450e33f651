"""Founders and the organisations that `network up` adds need no vote, and an outsider gets no rights."""

import pytest

import fabric_fl as fl
from fabric_fl import audit, network
from fabric_fl.learning import describe_mlp
from fabric_fl.testing import Network


def test_registrations_before_the_consortium_is_written_hold_in_an_audit(tmp_path):
    with Network(3, endorsing=2, environment={"FL_CONSORTIUM": "Org1MSP,Org2MSP"}) as channel:
        for name in channel.names:
            with fl.connect(channel.organization(name)) as me:
                me.register(name)
        with fl.connect(channel.organization("org1")) as me:
            me.ledger.init_consortium()
            task = me.create_task("risk", describe_mlp([2, 1]), masking=False)
            me.export_audit("risk", tmp_path / "risk.tar")
        with fl.connect(channel.organization("org3")) as outsider, pytest.raises(fl.FabricFLError, match="is closed"):
            outsider.create_task("own", describe_mlp([2, 1]), trainers=["org1", "org2"], masking=False)

    assert task.trainers == ("Org1MSP", "Org2MSP")
    assert audit.verify(tmp_path / "risk.tar").findings == ()


def test_organisations_that_a_larger_devnet_adds_become_members(tmp_path):
    home, said = tmp_path / ".network", []
    try:
        for count in (2, 4):
            consortium = network.Consortium.default(count)
            network.up(consortium, home=home, engine="devnet", any_ports=True, tell=said.append)
        with fl.connect(home / "org4") as me:
            me.register("West")

            assert me.ledger.consortium().organisations == ("Org1MSP", "Org2MSP", "Org3MSP", "Org4MSP")
            assert {each.status for each in me.ledger.participants()} == {"active"}
            assert me.ledger.participant("Org4MSP").name == "West"
    finally:
        network.down(home, wipe=True)

    assert "New on the channel: org3 and org4. org3 is a member. org4 is a member." in said
