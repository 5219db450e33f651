"""`fabric-fl doctor --profile` on a channel that `network up` did not start."""

import json
import shutil
from contextlib import ExitStack
from dataclasses import replace

import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.ledger import FLLedger
from fabric_fl.network.doctor import channel
from fabric_fl.sdk.connection import open_organisation
from fabric_fl.testing import Network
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
