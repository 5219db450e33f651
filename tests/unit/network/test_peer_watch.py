"""A peer that stays below the orderers is restarted, with a growing pause, and no other peer is."""

import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest
from waiting import wait_for

from fabric_fl.network.consortium import Address, Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.engine import FABRIC_PROGRAMS
from fabric_fl.network.fabric import peer_watch
from fabric_fl.network.fabric.engine import FabricEngine
from fabric_fl.network.fabric.watched_peer import WatchedPeer
from fabric_fl.network.plan import NetworkPlan
from hlf.gateway import EvaluateError

PEER = "peer0-org1"


class Site:
    """A watch on a virtual clock."""

    def __init__(self, folder, monkeypatch):
        self.now = 0.0
        self.height = lambda: 50
        self.orderers = [50, 60, 60]
        self.answers = True
        self.restarts = []
        monkeypatch.setattr(peer_watch, "time", SimpleNamespace(monotonic=lambda: self.now))
        monkeypatch.setattr(peer_watch, "ConnectionProfile", SimpleNamespace(load=self._profile))
        monkeypatch.setattr(peer_watch, "channel_metrics", lambda *_: {"ledger_blockchain_height": self.height()})
        monkeypatch.setattr(peer_watch.OrdererConnections, "heights", self._orderer_heights)
        monkeypatch.setattr(peer_watch, "peer_height", self._peer_height)
        self._watch = peer_watch.PeerWatch(Home.at(folder), PEER, "org1", Address("localhost", 1), self._restart)

    def run(self, seconds):
        end = self.now + seconds
        while self.now < end:
            self.now += self._watch.look()

    def _restart(self):
        self.restarts.append(self.now)

    def _profile(self, _):
        peers = [SimpleNamespace(name=PEER)]
        return SimpleNamespace(orderers=self.orderers, peers=peers, participant=SimpleNamespace(channel="fl"))

    def _orderer_heights(self, _, expected):
        assert expected == self.height()
        return {f"orderer{index}": height for index, height in enumerate(self.orderers) if height}

    def _peer_height(self, *_):
        if not self.answers:
            raise EvaluateError("connection refused")
        return self.height()


@pytest.fixture
def site(tmp_path, monkeypatch):
    return Site(tmp_path, monkeypatch)


def pauses(site):
    """Return the seconds before each restart. They include the look that finds the peer behind."""
    return [later - earlier for earlier, later in zip([0, *site.restarts], site.restarts, strict=False)]


def test_a_peer_beside_a_stale_orderer_draws_again_soon_and_then_ever_more_rarely(site, caplog):
    later = (12, 24, 48, 96, 192, 384, 768, 900)

    site.run(3000)

    assert pauses(site) == [4 + 8, *(1 + pause for pause in (3, 3, 3, 6)), *(4 + pause for pause in later)]
    assert caplog.messages[0].startswith("peer0-org1 stays at 50 blocks, while orderer0 has 50, orderer1 has 60")


@pytest.mark.parametrize("orderers", [[60, 60, 60], [None, 60, 60], [40, 60, 60]])
def test_a_peer_gets_a_minute_for_a_block_if_no_orderer_has_stopped_at_its_height(site, orderers):
    site.orderers = orderers

    site.run(500)

    assert pauses(site) == [4 + 60, 1 + 120, 1 + 240]


def test_a_new_block_resets_the_pause(site):
    site.run(200)
    site.height = lambda: 55
    site.orderers = [55, 60, 60]
    site.restarts.clear()
    began = site.now

    site.run(14)

    assert site.restarts == [began + 4 + 8]


@pytest.mark.parametrize("seconds_a_block", [1, 7, 50])
def test_a_peer_that_is_catching_up_is_not_restarted(site, seconds_a_block):
    site.orderers = [10, 10_000, 10_000]
    site.height = lambda: 50 + site.now // seconds_a_block

    site.run(3600)

    assert site.restarts == []


def test_a_peer_that_rebuilds_its_state_is_not_restarted(site):
    site.answers = False

    site.run(3600)

    assert site.restarts == []


@pytest.mark.parametrize("orderers", [[50, 50, 50], [50, None, None], [None, None, None], [40, 40, 50], [60]])
def test_no_peer_is_restarted_if_no_other_orderer_has_more(site, orderers):
    site.orderers = orderers

    site.run(3600)

    assert site.restarts == []


@pytest.mark.parametrize("orderers", [[50, 50, 10_000], [None, None, 10_000], [50, 60]])
def test_a_minority_of_the_orderers_cannot_have_a_peer_restarted(site, orderers):
    site.orderers = orderers

    site.run(3600)

    assert site.restarts == []


def peer_command(folder, consortium):
    """Return the command of a peer that prints its process ID, and ends with the status that `end` is given."""
    version = '[ "$1" = node ] || exec echo " Version: v3.1.5"'
    node = "trap 'touch goroutines' USR1; echo $$; until [ -s end ]; do sleep 0.1; done; exit $(cat end)"
    (folder / "peer").write_text(f"#!/bin/sh\n{version}\n{node}\n")
    (folder / "peer").chmod(0o755)
    engine = FabricEngine({name: folder / name for name in FABRIC_PROGRAMS})
    programs = engine.programs(NetworkPlan("fabric", consortium), Home.at(folder))
    return next(each.command for each in programs if each.name == PEER)


@contextmanager
def watched_peer(folder):
    """Yield the running command of a peer on a channel with three orderers. Its output ends only with the peer."""
    orderers = tuple(Address("localhost", port) for port in (7050, 8050, 9050))
    command = peer_command(folder, replace(Consortium.default(2), orderers=orderers))
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as watch:
        try:
            assert int(watch.stdout.readline()) != watch.pid
            yield watch
        finally:
            watch.kill()


def test_a_network_with_one_orderer_on_one_machine_has_no_watch(tmp_path):
    assert peer_command(tmp_path, Consortium.default(2)) == (str(tmp_path / "peer"), "node", "start")


def test_the_supervisor_sees_the_status_of_a_peer_that_has_crashed(tmp_path):
    with watched_peer(tmp_path) as watch:
        (tmp_path / "end").write_text("2")

        assert (watch.communicate(timeout=60)[0], watch.returncode) == ("", 2)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_peer_ends_with_its_watch(tmp_path, number):
    with watched_peer(tmp_path) as watch:
        watch.send_signal(number)

        assert watch.communicate(timeout=60)[0] == ""


def test_the_signal_that_asks_for_goroutines_reaches_the_peer_and_ends_nothing(tmp_path):
    with watched_peer(tmp_path) as watch:
        # The watch drops the signal while it still starts the peer.
        wait_for(lambda: watch.send_signal(signal.SIGUSR1) or (tmp_path / "goroutines").exists(), 60)

        (tmp_path / "end").write_text("2")
        assert watch.wait(60) == 2


def test_a_restart_replaces_the_peers_process(tmp_path):
    started = tmp_path / "started"
    started.touch()
    peer = WatchedPeer(["sh", "-c", 'echo $$ >> "$0"; exec sleep 120', str(started)])

    with ThreadPoolExecutor(1) as pool:
        status = pool.submit(peer.run)
        try:
            first = int(wait_for(started.read_text, 60))
            peer.restart()
            wait_for(lambda: len(started.read_text().split()) == 2, 60)
        finally:
            peer.stop()

    assert status.result() == 128 + signal.SIGTERM
    with pytest.raises(ProcessLookupError):
        os.kill(first, 0)
