"""`up` waits for a newcomer's peer that fetches a long chain, and for no organisation that has yet to upgrade."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from fabric_fl.network import Consortium, readiness
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NotReadyError
from fabric_fl.network.fabric.channel import ChannelJoiner
from fabric_fl.network.fabric.tools import ToolError
from fabric_fl.network.plan import NetworkPlan
from hlf.gateway import EndorseError, EvaluateError

DENIED = "Error: received bad response, status 500: access denied for [GetChainInfo][fl]"
PEER = SimpleNamespace(name="peer0-org5", organisation="org5", msp_id="Org5MSP", local="localhost:7051")
BLOCKS = 2000


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=0)
    monkeypatch.setattr("time.monotonic", lambda: clock.now)
    monkeypatch.setattr("time.sleep", lambda _: setattr(clock, "now", clock.now + 1))
    return clock


def catch_up(tmp_path, height, *, has_metrics=True):
    """Wait for a peer that rejects its administrator until it has all blocks; return what was reported."""

    def run(*_, **__):
        if height() < BLOCKS:
            raise ToolError(DENIED, DENIED)
        return f'Blockchain info: {{"height":{height()}}}'

    told = []
    admission = ChannelJoiner(SimpleNamespace(run=run), "fl", Home.at(tmp_path), 0, lambda: "")
    admission.catch_up(PEER, BLOCKS, told.append, height if has_metrics else lambda: None)
    return told


def test_a_peer_is_waited_for_as_long_as_its_height_grows(tmp_path, clock):
    told = catch_up(tmp_path, lambda: clock.now // 2)
    assert clock.now == 4000
    assert told[0] == "peer0-org5 fetches the channel's blocks: it has 5 of 2000."


def test_a_peer_that_gets_no_more_blocks_is_reported_after_90_seconds(tmp_path, clock):
    with pytest.raises(NotReadyError, match="has 30 of the channel's 2000 blocks and gets no more"):
        catch_up(tmp_path, lambda: min(clock.now, 30))
    assert clock.now == 30 + 91


def test_a_peer_without_metrics_gets_a_second_for_each_block(tmp_path, clock):
    catch_up(tmp_path, lambda: clock.now, has_metrics=False)
    with pytest.raises(NotReadyError):
        catch_up(tmp_path, lambda: 0, has_metrics=False)


@pytest.mark.parametrize("sequence", [1, 2], ids=["founding", "upgrade"])
def test_an_organisation_that_has_not_approved_is_waited_for_only_at_the_founding(
    tmp_path, clock, monkeypatch, sequence
):
    approvals = {"Org1MSP": True, "Org2MSP": True, "Org3MSP": False}
    monkeypatch.setattr(readiness, "committed_definition", lambda *_: (sequence, approvals))
    monkeypatch.setattr(readiness, "endorse_with_all", lambda *given: "" if "Org3MSP" in given[3] else "no peers")
    told = []
    arguments = (
        Home.at(tmp_path),
        NetworkPlan("fabric", Consortium.default(3), here=("org1",)),
        60,
        lambda: "",
        told.append,
    )

    if sequence == 1:
        with pytest.raises(NotReadyError):
            readiness.wait_until_ready(*arguments)
    else:
        readiness.wait_until_ready(*arguments)
        assert [line.partition(".")[0] for line in told] == ["org3 has yet to upgrade the contract"]


@pytest.mark.parametrize("is_written_elsewhere", [True, False])
def test_founders_that_start_at_the_same_moment_all_succeed(tmp_path, clock, monkeypatch, is_written_elsewhere):
    def evaluate(_):
        if not (is_written_elsewhere and clock.now):
            raise EvaluateError("FL-CONSORTIUM-MISSING")

    def submit(_):
        raise EndorseError("ProposalResponsePayloads do not match")

    gateway = MagicMock()
    gateway.__enter__().network().contract.return_value = SimpleNamespace(evaluate=evaluate, submit=submit)
    monkeypatch.setattr("hlf.gateway.connect", lambda _: gateway)

    with nullcontext() if is_written_elsewhere else pytest.raises(EndorseError, match="do not match"):
        readiness.init_consortium(Home.at(tmp_path), NetworkPlan("fabric", Consortium.default(2)))
    assert clock.now == (1 if is_written_elsewhere else 6)
