"""Which processes count as crashing, given supervisord's log, and what is reported about them."""

import datetime

import pytest

from fabric_fl.network.crashes import crash_findings, crashing, last_error
from fabric_fl.network.directory import Home
from fabric_fl.network.program import ProcessStatus

CRASH = "WARN exited: peer (exit status 2; not expected)"
KILL = "WARN exited: peer (terminated by SIGKILL; not expected)"
START = "INFO supervisord started with pid 7"


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    place = Home.at(".network")
    place.logs.mkdir(parents=True)
    return place


def peer(state="RUNNING", uptime_s=3):
    return [ProcessStatus("peer", state, 7, uptime_s, "")]


def log(home, *events: tuple[int, str]) -> None:
    """Write supervisord's log, from each event's age in seconds and its text."""
    now = datetime.datetime.now().astimezone()
    lines = [f"{now - datetime.timedelta(seconds=age):%Y-%m-%d %H:%M:%S},123 {text}\n" for age, text in events]
    (home.logs / "supervisord.log").write_text("".join(lines))


@pytest.mark.parametrize(
    ("earlier", "names"),
    [
        ([(240, KILL)], ["peer"]),
        ([], []),
        ([(310, CRASH)], []),
        ([(60, CRASH), (50, START)], []),
        ([(60, "INFO exited: peer (exit status 0; expected)")], []),
        ([(60, "WARN stopped: peer (terminated by SIGTERM)")], []),
        ([(60, "WARN exited: peer2 (exit status 2; not expected)")], []),
    ],
)
def test_a_process_keeps_crashing_after_three_crashes_in_five_minutes_under_one_supervisord(home, earlier, names):
    log(home, *earlier, (20, CRASH), (10, CRASH))

    assert crashing(home, peer()) == names


def test_a_process_that_has_run_for_15_seconds_or_was_stopped_no_longer_counts(home):
    log(home, (40, CRASH), (30, CRASH), (20, CRASH))

    assert crashing(home, peer(uptime_s=14)) == crashing(home, peer("EXITED", 0)) == ["peer"]
    assert crashing(home, peer(uptime_s=15)) == crashing(home, peer("STOPPED", 0)) == []


@pytest.mark.parametrize(("ran_s", "names"), [(14, ["peer"]), (15, [])])
def test_a_restart_does_not_bring_back_the_crashes_from_which_a_process_had_recovered(home, ran_s, names):
    spawned, stopped = "INFO spawned: 'peer' with pid 7", "INFO stopped: peer (exit status 0)"
    log(home, (60, CRASH), (50, CRASH), (40, CRASH), (3 + ran_s, spawned), (3, stopped), (3, spawned))

    assert crashing(home, peer()) == names


def test_a_container_keeps_crashing_if_docker_has_just_restarted_it_for_the_third_time(home):
    def container(restarts, uptime_s, state="RUNNING"):
        return [ProcessStatus("peer", state, 7, uptime_s, "", restarts)]

    assert crashing(home, container(3, 14)) == ["peer"]
    assert crashing(home, container(2, 14)) == crashing(home, container(3, 15)) == []
    assert crashing(home, container(3, 0, "EXITED")) == []


def test_a_process_that_cannot_start_counts_without_any_log(home):
    (finding,) = crash_findings(home, [*peer("BACKOFF", 0), ProcessStatus("ca", "STARTING", 8, 0, "")])

    assert finding.problem == "peer keeps crashing: it printed nothing"
    assert finding.remedy == "`fabric-fl network logs peer` shows why."


def test_the_error_is_the_last_line_of_a_log_of_any_length_and_encoding(home):
    (home.logs / "peer.log").write_bytes(b"panic: long ago\n" + b"\xff\n" * 2**16 + b"no space left\n\n")

    assert last_error(home, "peer") == "no space left"


def test_a_panic_is_reported_without_its_stack_trace_and_a_lost_raft_log_has_a_remedy(home):
    panic = "panic: tocommit(9) is out of range [lastIndex(5)]. Was the raft log corrupted, truncated, or lost?"
    (home.logs / "peer.log").write_text(f"panic: earlier\n{panic}\n\ngoroutine 1 [running]:\n\tlog.go:237\n")

    (finding,) = crash_findings(home, peer("FATAL", 0))

    assert finding.problem == f"peer keeps crashing: {panic}"
    assert "`fabric-fl orderer rejoin`" in finding.remedy


@pytest.mark.parametrize(
    ("name", "panic", "remedy"),
    [  # These are the messages of Fabric 3.1.
        ("orderer0-org1", "Error opening leveldb: leveldb: manifest corrupted", "fabric/orderer0-org1/data/index:"),
        ("orderer1", "Error opening leveldb: leveldb/storage: corrupted or incomplete CURRENT", "orderer1/data/index:"),
        ("orderer1", "Failed getting channel fl's ledger: error decoding the block number", "orderer rejoin"),
        ("orderer1", "Error opening leveldb: resource temporarily unavailable", "shows why"),
        ("peer0-org1", "Error opening leveldb: leveldb: manifest corrupted", "shows why"),
    ],
)
def test_an_orderers_damaged_files_have_a_remedy(home, name, panic, remedy):
    (finding,) = crash_findings(home, [ProcessStatus(name, "FATAL", 0, 0, "")], lambda _: f"panic: {panic}\n\tmain.go")

    assert remedy in finding.remedy
