"""Which heights a store requires of its peers, as time passes. Integration tests ask real peers and orderers."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from fabric_fl.network.store import current_peers
from fabric_fl.network.store.current_peers import CurrentPeers, PeerBehindError
from hlf.profile import ConnectionProfile

# Each step has the time in seconds, the orderers' height, the peers' heights, and the peers that may be asked.
COURSES = {
    "a busy channel": [(0, 10, [9], []), (2, 14, [12], [0]), (31, 50, [45], [0]), (62, 90, [85], [0])],
    "a peer that stops": [(0, 10, [10], [0]), (31, 12, [10], [0]), (62, 12, [10], []), (64, 12, [12], [0])],
    "orderers that start late": [(0, None, [5], [0]), (2, 10, [5], [])],
    "orderers that fall silent": [(0, 10, [10], [0]), (31, None, [11], [0]), (62, None, [10], [])],
    "a ledger that goes back": [(0, 10, [10], [0]), (2, 6, [5], []), (4, 6, [6], [0]), (31, 6, [6], [0])],
    "a second peer": [(0, 10, [5, 10], [1]), (2, 10, [10, 10], [0, 1])],
}


@pytest.mark.parametrize("course", COURSES.values(), ids=COURSES)
def test_only_peers_that_are_not_behind_are_asked(course, monkeypatch, caplog):
    now = SimpleNamespace(seconds=0)
    monkeypatch.setattr(current_peers, "time", SimpleNamespace(monotonic=lambda: now.seconds))
    monkeypatch.setattr(current_peers, "ordered_height", lambda _: now.ordered)
    monkeypatch.setattr(current_peers, "own_peer_heights", lambda _: dict(enumerate(now.heights)))
    peers, profile = CurrentPeers(), ConnectionProfile(Path("connection.json"), "Org1MSP", (), (), (), ())

    for step in course:
        now.seconds, now.ordered, now.heights, expected = step
        if expected:
            assert list(peers.select(profile).peers) == expected
        else:
            with pytest.raises(PeerBehindError):
                peers.select(profile)

    assert caplog.text.count("can admit former members") == any(step[1] is None for step in course)
