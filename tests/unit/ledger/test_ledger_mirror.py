"""The ledger's SQLite mirror equals the ledger, however it was built."""

import contextlib
import sqlite3
import threading

import grpc
import pytest
from contract.contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario, caller
from fabric_protos.common import common_pb2
from fabric_protos.peer import events_pb2
from mirrored import RecordedLedger, block_hash, copy

from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.mirror import CopiedBlock, Follower, Mirror, MirrorProgress, mirrored_ledger
from fabric_fl.ledger.mirror.database import SCHEMA, ForeignBlock
from fabric_fl.web.queries.rounds import round_report
from hlf.gateway.block_events import blocks
from hlf.gateway.errors import EvaluateError
from hlf.protoutil import block_header_hash


class RecordedScenario(Scenario):
    """A played task whose blocks are kept."""

    LEDGER = RecordedLedger


@pytest.fixture(scope="module")
def played():
    scenario = RecordedScenario()
    scenario.create(budget=300)
    scores = {ORG1: 5, ORG2: 3, ORG3: -2}
    scenario.play(1, scores=scores)
    for who in (ORG1, ORG2, ORG3):
        scenario.open(who, 1, scores)
    scenario.call(ORG1, "rounds:Settle", TASK, 1)
    scenario.submit(ORG1, 2)
    return scenario


def test_mirror_holds_every_record_and_answers_as_the_contract_does(played, tmp_path):
    mirror = copy(played.ledger, tmp_path / "copy.sqlite")

    with mirror.reading() as reading:
        assert dict(reading.scan("", "~")) == dict(played.ledger.state().scan("", "~"))
    ledger = mirrored_ledger(mirror, caller(ORG2))
    assert ledger.status(TASK).submitted == (ORG1,)
    assert [action.function for action in ledger.todo()] == ["updates:Submit", "rounds:Vote"]


def test_mirror_evaluates_a_call_like_the_contract_and_writes_nothing(played, tmp_path):
    mirror = copy(played.ledger, tmp_path / "copy.sqlite")
    ledger = mirrored_ledger(mirror, caller(ORG1))

    with pytest.raises(LedgerRefused, match="FL-ROUND"):
        ledger._contract.evaluate("rounds:Settle", TASK, "9")
    before = mirror.path.read_bytes()
    ledger._contract.evaluate("participants:Update", '{"description":"a clinic"}')
    assert ledger.participant(ORG1).description == ""
    assert mirror.path.read_bytes() == before


def test_mirror_snapshot_answers_as_the_contract_does(played, tmp_path):
    mirror = copy(played.ledger, tmp_path / "copy.sqlite")
    contract = mirrored_ledger(mirror, caller(ORG1))

    with mirror.reading() as reading:
        fast = mirrored_ledger(reading)
        for name in ("task", "find_task", "head", "scores"):
            assert getattr(fast, name)(TASK) == getattr(contract, name)(TASK)
        assert [fast.find_task(name) for name in ("none", "x" * 64, "a/b")] == [None] * 3
        with pytest.raises(LedgerRefused, match="FL-TASK-UNKNOWN"):
            fast.task("none")


def test_the_report_of_a_round_says_why_an_update_was_refused(tmp_path):
    scenario = RecordedScenario()
    scenario.create()
    scenario.submit_and_reveal(1)
    for who in (ORG1, ORG3):
        scenario.call(who, "rounds:Vote", TASK, 1, "abort", 1, {"refused": {ORG2: "FL-RULE-NORM"}})
    scenario.call(ORG1, "rounds:Abort", TASK, 1)
    with copy(scenario.ledger, tmp_path / "copy.sqlite").reading() as reading:
        report = round_report(reading, TASK, 1)
    assert report.refusals == (
        f"the update of {ORG2} is refused, because it is longer than the norm that the task allows",
    )


def test_concurrent_followers_apply_each_block_once(played, tmp_path):
    path = tmp_path / "copy.sqlite"
    Mirror(path).prepare()
    applied = []

    def follow():
        mirror = Mirror(path)
        for block in played.ledger.blocks:
            while not mirror.apply(block) and mirror.height() < block.number:
                pass
            applied.append(block.number)

    threads = [threading.Thread(target=follow) for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()

    assert len(applied) == 3 * len(played.ledger.blocks)
    with Mirror(path).reading() as reading:
        assert dict(reading.scan("", "~")) == dict(played.ledger.state().scan("", "~"))
        assert reading.rows("SELECT count(*) FROM call") == [(sum(len(block.calls) for block in played.ledger.blocks),)]


def test_mirror_of_another_schema_or_a_corrupt_file_is_rebuilt(played, tmp_path):
    path = tmp_path / "copy.sqlite"
    copy(played.ledger, path)
    with sqlite3.connect(path) as connection:
        connection.execute(f"PRAGMA user_version = {SCHEMA + 1}")
    connection.close()
    Mirror(path).prepare()
    assert Mirror(path).height() == 0

    Mirror(path).delete()
    path.write_bytes(b"no database" * 1000)
    Mirror(path).prepare()
    assert Mirror(path).height() == 0


class Peer:
    """What a channel's peer delivers, of blocks without transactions; the first ones are missing after a snapshot."""

    def __init__(self, first: int, height: int) -> None:
        self.blocks, previous = [], b""
        for number in range(height):
            block = common_pb2.Block(header=common_pb2.BlockHeader(number=number, previous_hash=previous))
            block.metadata.metadata.extend([b""] * 5)
            self.blocks.append(block)
            previous = block_header_hash(block.header)
        self.first = first

    def height(self) -> int:
        return len(self.blocks)

    def block_events(self, *, start_block: int):
        missing = start_block < self.first
        answers = [events_pb2.DeliverResponse(block=block) for block in self.blocks[start_block:]]
        status = events_pb2.DeliverResponse(status=common_pb2.NOT_FOUND)
        return contextlib.nullcontext(
            event for answer in ([status] if missing else answers) for event in blocks(answer)
        )


def followed(peer: Peer, path, until) -> MirrorProgress:
    """Follow a peer until the condition holds, and return the state of the copy at that point."""
    reached, seen = threading.Event(), []

    def changed(following: MirrorProgress) -> None:
        seen.append(following)
        if until(following):
            reached.set()

    follower = Follower(peer, "fl", Mirror(path), changed)
    follower.start()
    assert reached.wait(60), seen
    follower.close()
    return next(copy for copy in seen if until(copy))


def test_a_peer_that_joined_by_a_snapshot_continues_a_copy_and_cannot_begin_one(tmp_path):
    followed(Peer(0, 4), tmp_path / "copy.sqlite", lambda copy: copy.height == 4)
    assert followed(Peer(3, 6), tmp_path / "copy.sqlite", lambda copy: copy.height == 6).problem == ""

    told = followed(Peer(3, 6), tmp_path / "new.sqlite", lambda copy: copy.remedy)
    assert "joined the channel by a snapshot" in told.remedy


def test_a_peer_that_lacks_the_blocks_is_not_asked_every_second(tmp_path, monkeypatch):
    follower, pauses = Follower(Peer(2, 4), "fl", Mirror(tmp_path / "copy.sqlite")), []
    monkeypatch.setattr(follower._closed, "wait", lambda seconds: (pauses.append(seconds), follower._closed.set()))

    follower._copy_blocks_with_retry()

    assert pauses == [60]


class SilentPeer(Peer):
    """A peer that answers until the last block was read, and whose stream then waits."""

    def __init__(self) -> None:
        super().__init__(0, 1)
        self.away = threading.Event()

    def height(self) -> int:
        if self.away.is_set():
            raise EvaluateError("connection refused", grpc_code=grpc.StatusCode.UNAVAILABLE)
        return super().height()

    def block_events(self, *, start_block: int):
        peer, closed = self, threading.Event()

        class Stream(contextlib.AbstractContextManager):
            def __iter__(self):
                yield from peer.blocks[start_block:]
                peer.away.set()
                closed.wait()

            def close(self):
                closed.set()

            def __exit__(self, *_):
                self.close()

        return Stream()


def test_follower_notices_a_silent_peer_although_its_stream_stays_open(tmp_path, monkeypatch):
    monkeypatch.setattr("fabric_fl.ledger.mirror.follower._WATCH_INTERVAL_S", 0.02)
    told = followed(SilentPeer(), tmp_path / "copy.sqlite", lambda copy: copy.height == 1 and copy.problem)
    assert told.problem == "connection refused"


def test_blocks_of_another_chain_are_not_mixed_in(played, tmp_path):
    mirror = copy(played.ledger, tmp_path / "copy.sqlite")
    height = mirror.height()

    with pytest.raises(ForeignBlock):
        mirror.apply(CopiedBlock(height, block_hash(height), b"another", ()))
    assert mirror.height() == height


def test_the_score_board_follows_the_copy_and_decodes_only_what_has_changed(played, tmp_path):
    def board(scenario, file):
        mirror = copy(scenario.ledger, tmp_path / file)
        with mirror.reading() as reading:
            cached = mirrored_ledger(reading).scores(TASK)
        assert cached == mirrored_ledger(mirror).scores(TASK)  # This one goes through the contract's dispatch.
        return cached

    board(played, "other.sqlite")  # Another ledger has a task with the same ID and other payments.
    scenario, scores = RecordedScenario(), {ORG1: 1, ORG2: 7, ORG3: 4}
    scenario.create(budget=500)
    boards = []
    for number in (1, 2):
        scenario.play(number, scores=scores)
        assert board(scenario, "copy.sqlite").rounds[-1].settlement is None
        for who in scores:
            scenario.open(who, number, scores)
        scenario.call(ORG1, "rounds:Settle", TASK, number)
        boards.append(board(scenario, "copy.sqlite"))

    assert boards[1].rounds[0].settlement is boards[0].rounds[0].settlement
