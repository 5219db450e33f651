"""A job warns if its peer stays behind the orderers, and only then."""

import threading
from types import SimpleNamespace

import pytest
from waiting import wait_for

from fabric_fl.jobs.watchers.own_problems import peer_lag
from fabric_fl.jobs.watchers.own_problems.peer_lag import PeerLag, PeerLagWatch
from hlf.gateway import EvaluateError
from hlf.profile import ConnectionProfile


def answer(monkeypatch, ordered, heights):
    def own_peer_heights(_):
        if not heights:
            raise EvaluateError("connection refused")
        return dict(enumerate(heights))

    monkeypatch.setattr(peer_lag, "ordered_height", lambda _: ordered)
    monkeypatch.setattr(peer_lag, "own_peer_heights", own_peer_heights)


@pytest.mark.parametrize(
    ("ordered", "heights", "expected"),
    [
        (60, [50], PeerLag(50, 60)),
        (60, [40, 50], PeerLag(50, 60)),
        (60, [50, 60], None),
        (60, [61], None),
        (None, [50], None),
        (60, [], None),
    ],
)
def test_an_organisation_is_behind_if_all_its_peers_are(monkeypatch, ordered, heights, expected):
    answer(monkeypatch, ordered, heights)

    assert peer_lag.peer_lag(None) == expected


def notices_for(monkeypatch, tmp_path, heights):
    """Return the notices of a watch whose looks find these heights below the orderers'; None for no lag."""
    looks = [height and PeerLag(height, 1060) for height in heights]
    notices = []
    finished_threads = []

    def look(_):
        if not looks:
            finished_threads.append(threading.current_thread())
        return looks.pop(0) if looks else None

    monkeypatch.setattr(peer_lag, "_LOOK_S", 0.001)
    monkeypatch.setattr(peer_lag, "peer_lag", look)
    monkeypatch.setattr(ConnectionProfile, "load", lambda folder: folder)
    with PeerLagWatch(SimpleNamespace(file=tmp_path / "participant.json"), notices.append):
        thread = wait_for(lambda: finished_threads, 30)[0]
    thread.join(30)  # Its last look must not come after the patches are undone.
    assert not thread.is_alive()
    return notices


def test_each_standstill_is_reported_once(monkeypatch, tmp_path):
    notices = notices_for(monkeypatch, tmp_path, [None, 50, 50, 50, 50, None, 70, 70])

    assert [notice.code for notice in notices] == ["FL-WARN-PEER-BEHIND"] * 2
    assert notices[0].startswith("your peer is behind: it has 50 of the orderers' 1,060 blocks")


def test_a_peer_that_gets_blocks_causes_no_warning(monkeypatch, tmp_path):
    assert notices_for(monkeypatch, tmp_path, [50, 51, None, 52, None, 53, 54]) == []
