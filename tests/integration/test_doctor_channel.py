"""`fabric-fl doctor --profile` on a channel that `network up` did not start."""

import json
import shutil
import socket
import ssl
from contextlib import ExitStack
from dataclasses import replace

import pytest
from click.testing import CliRunner
from drawn_msps import authority, issue
from foreign_channel import edited_msp

from fabric_fl.cli import main
from fabric_fl.jobs.store_access import Location, StoreAccess
from fabric_fl.ledger import FLLedger
from fabric_fl.network.doctor import channel, requirements
from fabric_fl.sdk.connection import open_organisation
from fabric_fl.testing import Network
from hlf.certificates import private_key_pem
from hlf.gateway import EvaluateError, peer
from hlf.profile import ConnectionProfile


@pytest.fixture(scope="module")
def network():
    with Network(2) as network:
        yield network


def problems(folder):
    done = CliRunner().invoke(main, ["doctor", "--profile", str(folder)], catch_exceptions=False)
    lines = [line for line in done.stdout.splitlines() if line.startswith("problem")]
    assert done.exit_code == bool(lines), done.output
    return "\n".join(lines)


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"chaincode": "other"}, "the contract other is not deployed on the channel fl"),
        ({"channel": "other"}, "does not return the configuration of the channel other"),
    ],
)
def test_a_missing_contract_or_channel_is_named(network, tmp_path, settings, problem):
    file = shutil.copytree(network.organization("org1"), tmp_path / "org1") / "participant.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | settings))

    assert problem in problems(file.parent)


def test_a_guest_is_warned_until_it_has_its_pinned_block(network, tmp_path, caplog):
    folder = shutil.copytree(network.organization("org2"), tmp_path / "guest")

    def warnings():
        return [each.problem for check in channel.examine_channel(folder) for each in check.warnings]

    assert warnings() == []
    profile = json.loads((folder / "connection.json").read_text())
    profile["organizations"]["org2"] |= {
        "peers": profile["organizations"]["org1"]["peers"],
        "certificateAuthorities": [],
    }
    (folder / "connection.json").write_text(json.dumps(profile))

    with ExitStack() as resources:
        open_organisation(ConnectionProfile.load(folder), resources)

    (warning,) = warnings()
    assert warning.startswith(f"Org2MSP uses the peer of Org1MSP, but {folder} has no pinned.block")
    assert warning in caplog.text
    (folder / "pinned.block").touch()
    assert warnings() == []


def test_each_missing_step_is_named_in_turn(network, monkeypatch):
    folder = network.organization("org1")
    assert "the consortium is not set up yet" in problems(folder)
    with network.gateway("org1") as gateway:
        FLLedger.on(gateway.network("fl")).init_consortium()
    assert problems(folder) == ""

    with monkeypatch.context() as patch:
        read = channel.ChannelConfig.from_config
        patch.setattr(channel.ChannelConfig, "from_config", lambda *given: replace(read(*given), anchor_peers={}))
        assert "the channel fl has no anchor peers" in problems(folder)

    network.kill("fl-org2")
    assert "too few organisations endorse" in problems(folder)
    assert "your peer gets no answer from it" in problems(network.organization("org2"))


def test_doctor_warns_while_too_few_members_can_vote():
    with Network(2) as network, network.gateway("org2") as gateway:
        doctor = ["doctor", "--profile", str(network.organization("org1"))]
        ledger = FLLedger.on(gateway.network("fl"))
        ledger.init_consortium()
        ledger.register("Second")
        assert "ok       votes" in CliRunner().invoke(main, doctor).stdout
        ledger.suspend()
        warning = "warning  votes: no vote can pass: a decision needs 2 of 2 members, and 1 can vote"
        assert warning in CliRunner().invoke(main, doctor).stdout


@pytest.fixture(scope="module")
def founded():
    with Network(2, command=None) as network, network.gateway("org1") as gateway:
        FLLedger.on(gateway.network("fl")).init_consortium()
        yield network


@pytest.fixture
def folder(founded, tmp_path):
    return shutil.copytree(founded.organization("org1"), tmp_path / "org1")


@pytest.fixture
def dead_address():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{closed.getsockname()[1]}"


@pytest.mark.parametrize("place", [0, 1])
def test_a_dead_peer_is_named_and_the_other_one_is_used(folder, dead_address, place):
    written = json.loads((folder / "connection.json").read_text())
    own = written["organizations"]["org1"]["peers"]
    written["peers"]["down"] = written["peers"][own[0]] | {"url": f"grpcs://{dead_address}"}
    own.insert(place, "down")
    (folder / "connection.json").write_text(json.dumps(written))
    profile = ConnectionProfile.load(folder)

    checks = list(channel.examine_channel(folder))

    (warning,) = (each for check in checks for each in check.warnings)
    assert warning.problem.startswith("down does not return the configuration")
    assert (checks[-1].name, [check for check in checks if check.findings]) == ("jobs", [])
    with pytest.raises(EvaluateError, match="FL-TASK-UNKNOWN"):
        peer.query_own_peers(profile, "fl", "tasks:Read", "none")
    with ExitStack() as resources:
        ledger = open_organisation(profile, resources)["ledger"]
        assert ledger.call_behind("consortium").msp_id == "Org1MSP"


def test_a_members_store_that_is_unknown_or_dead_is_named(folder, dead_address):
    file = folder / "participant.json"
    for stores, problem in (
        ({}, "names no blob store of Org2MSP"),
        ({"Org2MSP": f"https://{dead_address}"}, "refused"),
    ):
        file.write_text(json.dumps(json.loads(file.read_text()) | {"stores": stores}))
        assert problem in problems(folder)


def test_other_names_of_units_and_missing_roles_are_named(folder):
    config = peer.channel_config(ConnectionProfile.load(folder))
    with edited_msp(config.config, "Org2MSP") as msp:
        msp.fabric_node_ous.peer_ou_identifier.organizational_unit_identifier = "Peer"
    client = issue(authority(None, "root"), "user", ("Client",))
    next(folder.glob("msp/signcerts/*")).write_bytes(client.pem)
    next(folder.glob("msp/keystore/*")).write_bytes(private_key_pem(client.key))

    (peers,) = requirements.check_peer_units(config, ["Org1MSP", "Org2MSP"])
    unit, roles = requirements.check_identity(ConnectionProfile.load(folder))

    assert peers.problem.startswith("Org2MSP does not require OU=peer")
    assert list(requirements.check_peer_units(config, ["Org1MSP"])) == []
    assert "neither OU=client nor OU=admin" in unit.problem
    assert "no role" in roles.problem


def test_stores_are_read_with_the_channels_intermediate_tls_cas_and_a_key_file(folder, monkeypatch, caplog):
    profile, intermediate = ConnectionProfile.load(folder), authority(authority(None, "root"), "issuing")
    config = peer.channel_config(profile)
    with edited_msp(config.config, "Org2MSP") as msp:
        msp.tls_intermediate_certs.append("Zürich\n".encode() + intermediate.pem)
    monkeypatch.setattr(peer, "channel_config", lambda _: config)
    (folder / "msp").rename(folder / "away")

    context = StoreAccess(profile.participant).tls(Location("Org2MSP", "https://127.0.0.1"))

    assert ssl.PEM_cert_to_DER_cert(intermediate.pem.decode()) in context.get_ca_certs(binary_form=True)
    assert f"into {folder}/reader/msp" in caplog.text
    shutil.copytree(folder / "away", folder / "reader/msp")
    assert list(requirements.check_identity(profile)) == []
