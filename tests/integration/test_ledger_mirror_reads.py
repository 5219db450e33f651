"""A job reads a task's status from its copy of the ledger, but only if the copy is as new as the job's knowledge."""

from __future__ import annotations

import json
import shutil
import sqlite3
import threading
from contextlib import closing, contextmanager
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import numpy as np
import pytest
from devnet_tasks import three_organisations
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.ledger.mirror import Mirror, cached_ledger
from fabric_fl.ledger.mirror.cached_ledger import SharedCopy, followed_ledger
from fl_chaincode.caller import Caller
from fl_chaincode.records import Model, Reveal
from fl_chaincode.training.status import common_status
from hlf.gateway import Network
from hlf.gateway.event_stream import EventStream
from hlf.gateway.retry import RetryingContract

FIRST, SECOND = "Org1MSP", "Org2MSP"
NUMBERS = count()


@pytest.fixture(scope="module")
def tasks():
    with three_organisations() as running:
        yield running


@pytest.fixture
def task(tasks):
    return tasks.create(f"task-{next(NUMBERS)}", sending="sealed")


@pytest.fixture
def asked(monkeypatch):
    """The questions for a status that reach a peer."""
    questions, evaluate = [], RetryingContract.evaluate

    def counted(contract, name, /, *args):
        questions.extend([args] if name == "tasks:Status" else [])
        return evaluate(contract, name, *args)

    monkeypatch.setattr(RetryingContract, "evaluate", counted)
    return questions


@pytest.fixture
def queries(monkeypatch):
    """The contract functions of all queries that reach a peer."""
    names, evaluate = [], RetryingContract.evaluate

    def noted(contract, name, /, *args):
        names.append(name)
        return evaluate(contract, name, *args)

    monkeypatch.setattr(RetryingContract, "evaluate", noted)
    return names


@contextmanager
def following(tasks, mirror, member=FIRST, shared=None):
    with tasks.network.gateway("org1") as gateway:
        network = gateway.network(tasks.network.channel)
        with followed_ledger(network, "fl", Caller(member), mirror, shared=shared) as ledger:
            yield ledger


def is_answered_by_the_copy(ledger, task, asked):
    ledger.register(FIRST, f"block {next(NUMBERS)}")
    asked.clear()
    ledger.status(task)
    return not asked


def send(ledger, task):
    ledger.publish_update(task, 1, digest="ab" * 32, size=1, num_examples=1)


def test_the_copy_answers_as_the_peer_does_and_knows_what_was_just_written(tasks, task, asked, tmp_path):
    with following(tasks, Mirror(tmp_path / "copy")) as ledger:
        wait_for(lambda: is_answered_by_the_copy(ledger, task, asked))
        send(ledger, task)
        assert ledger.status(task).submitted == (FIRST,)
        send(tasks.ledgers[SECOND], task)  # Without a stream of events, the job has not heard of this.
        wait_for(lambda: len(tasks.ledgers[FIRST].status(task).submitted) == 2)
        wait_for(lambda: ledger.status(task) == tasks.ledgers[FIRST].status(task))


def test_a_waiting_job_asks_for_the_peers_height_rarely_unless_its_block_stream_has_broken(
    tasks, task, asked, tmp_path, monkeypatch
):
    now, heights, height = [1e9], [], Network.height

    def counted(network):
        heights.append(threading.current_thread() is threading.main_thread())
        return height(network)

    def questions_in_ten_seconds():
        heights.clear()
        for _ in range(10):
            now[0] += 1
            ledger.status(task)
        return sum(heights)

    monkeypatch.setattr(cached_ledger, "scheduler", SimpleNamespace(monotonic=lambda: now[0]))
    monkeypatch.setattr(Network, "height", counted)
    with following(tasks, Mirror(tmp_path / "copy")) as ledger:
        wait_for(lambda: is_answered_by_the_copy(ledger, task, asked))
        assert questions_in_ten_seconds() == 2
        monkeypatch.setattr(EventStream, "is_reconnecting", True)
        assert questions_in_ten_seconds() == 10
    assert asked == []


def test_a_tasks_status_is_computed_once_for_each_block_and_all_jobs(tasks, task, asked, tmp_path, monkeypatch):
    computed, shared, mirror = [], SharedCopy(), Mirror(tmp_path / "copy")
    other = tasks.create("other", sending="sealed")
    with following(tasks, mirror, FIRST, shared) as first, following(tasks, mirror, SECOND, shared) as second:
        wait_for(lambda: is_answered_by_the_copy(first, task, asked))
        monkeypatch.setattr(cached_ledger, "common_status", lambda *given: computed.append(0) or common_status(*given))
        send(first, task)
        statuses = [ledger.status(each) for ledger in (first, second) for each in (task, other)]
    assert [status.submitted for status in statuses] == [(FIRST,), (), (FIRST,), ()]
    assert [status.is_update_due for status in statuses] == [False, True, True, True]
    assert len(computed) == 2


def test_jobs_that_share_a_copy_get_their_events_and_their_own_status_from_it(
    tasks, task, asked, tmp_path, monkeypatch
):
    shared, peers = SharedCopy(), tasks.ledgers
    with following(tasks, Mirror(tmp_path / "one"), FIRST, shared) as first:
        with peers[FIRST].events(task) as of_peer:
            monkeypatch.delattr(Network, "chaincode_events")
            with following(tasks, Mirror(tmp_path / "two"), SECOND, shared) as second:
                wait_for(lambda: is_answered_by_the_copy(second, task, asked))
                with first.events(task) as events, second.events(task) as others:
                    send(peers[SECOND], task)
                    assert next(iter(events)) == next(iter(others)) == next(iter(of_peer))
                    statuses = [first.status(task), second.status(task)]
                assert list(events) == asked == []
        assert statuses == [peers[FIRST].status(task), peers[SECOND].status(task)]
        assert statuses[0].actions != statuses[1].actions
        assert not (tmp_path / "two").exists()
        assert is_answered_by_the_copy(first, task, asked)  # The end of the other job has not stopped the copy.


def test_the_copy_reads_no_earlier_models_for_a_status_after_a_revocation(tasks, asked, tmp_path):
    for member in tasks.ledgers.values():
        member.declare("research", 1, digest="cd" * 32, num_examples=10_000)
    task = tasks.create("revoked", sending="sealed", purpose="research")
    tasks.finish(task)
    tasks.ledgers[FIRST].revoke("research", 1)
    at_peer = tasks.ledgers[FIRST].status(task)
    assert [mark["participant"] for mark in at_peer.model.revoked] == [FIRST]

    with following(tasks, Mirror(tmp_path / "copy")) as ledger:
        wait_for(lambda: is_answered_by_the_copy(ledger, task, asked))
        assert ledger.status(task) == replace(at_peer, model=replace(at_peer.model, revoked=()))
        assert ledger.latest_model(task) == at_peer.model


def test_the_peer_answers_if_the_copy_has_stopped(tasks, task, asked, tmp_path):
    mirror = Mirror(tmp_path / "copy")
    with following(tasks, mirror) as ledger:
        wait_for(lambda: is_answered_by_the_copy(ledger, task, asked))
        with closing(sqlite3.connect(mirror.path, isolation_level=None, timeout=30)) as blocking:
            blocking.execute("BEGIN IMMEDIATE")
            send(ledger, task)
            assert ledger.status(task).submitted == (FIRST,)
            assert asked
            assert ledger.as_of_status() is ledger
        wait_for(lambda: is_answered_by_the_copy(ledger, task, asked))


def test_the_peer_answers_if_a_record_is_of_a_newer_contract(tasks, task, asked, tmp_path):
    mirror = Mirror(tmp_path / "copy")
    with following(tasks, mirror) as ledger:
        wait_for(lambda: is_answered_by_the_copy(ledger, task, asked))
        newer = json.dumps(ledger.task(task).to_json() | {"unknown": 1}).encode()
        with closing(sqlite3.connect(mirror.path, isolation_level=None, timeout=30)) as connection:
            connection.execute("UPDATE record SET value = ? WHERE key = ?", (newer, f"task/{task}"))
        assert not is_answered_by_the_copy(ledger, task, asked)


def test_the_peer_answers_if_the_copy_is_ahead_of_a_restored_ledger(tasks, task, asked, tmp_path):
    mirror = Mirror(tmp_path / "copy")
    with following(tasks, mirror) as ledger:
        wait_for(lambda: is_answered_by_the_copy(ledger, task, asked))
    with closing(sqlite3.connect(mirror.path, isolation_level=None)) as connection:
        connection.execute("UPDATE meta SET value = value + 1000 WHERE name = 'height'")
    with following(tasks, mirror) as ledger:
        assert not any(is_answered_by_the_copy(ledger, task, asked) for _ in range(5))


def test_records_as_of_a_status_come_from_the_copy_that_gave_it(tasks, task, asked, queries, tmp_path):
    tasks.finish(task)
    at_peer = list(tasks.ledgers[FIRST].records(Model, {"task": task}))
    with following(tasks, Mirror(tmp_path / "copy")) as ledger:
        assert ledger.as_of_status() is ledger
        wait_for(lambda: is_answered_by_the_copy(ledger, task, asked))
        queries.clear()
        assert list(ledger.as_of_status().records(Model, {"task": task})) == at_peer
    assert len(at_peer) > 1
    assert queries == []


def test_jobs_read_the_records_for_their_problem_notices_from_the_copy(tasks, monkeypatch):
    read, evaluate = [], cached_ledger._CopyQueries.evaluate
    monkeypatch.setattr(cached_ledger._CopyQueries, "evaluate", lambda *call: read.append(call[1:]) or evaluate(*call))
    tasks.finish(tasks.create("watched", sending="sealed", rounds=3))
    assert {("records:Read", Model.key_of("watched", j)) for j in (1, 2, 3)} & set(read)


@pytest.mark.parametrize(
    "damage",
    ["UPDATE meta SET value = 1 WHERE name = 'height'", "DELETE FROM record", "DROP TABLE record"],
    ids=["rebuilt", "query rejected", "unreadable"],
)
def test_the_peer_gives_a_record_if_the_copy_has_changed_since_the_status(
    tasks, task, asked, queries, tmp_path, damage
):
    mirror, at_peer = Mirror(tmp_path / "copy"), tasks.ledgers[FIRST].stored(Model, task, 0)
    with following(tasks, mirror) as ledger:
        wait_for(lambda: is_answered_by_the_copy(ledger, task, asked))
        with closing(sqlite3.connect(mirror.path, isolation_level=None, timeout=30)) as connection:
            connection.execute(damage)
        queries.clear()
        assert ledger.as_of_status().stored(Model, task, 0) == at_peer
    assert queries == ["records:Read"]


def test_a_task_ends_also_where_no_copy_can_be_written_and_nothing_is_logged(tasks, task, caplog):
    folder = Mirror.of(tasks.folder(SECOND)).path.parent
    shutil.rmtree(folder, ignore_errors=True)
    folder.touch()
    tasks.finish(task)

    assert tasks.ledgers[FIRST].status(task).state == "finished"
    assert Mirror.of(tasks.folder(FIRST)).path.exists()
    assert [record for record in caplog.records if "mirror" in record.name] == []


def test_a_copy_answers_the_first_query_also_without_a_new_block(tasks, task, queries, tmp_path):
    for _ in range(2):
        with following(tasks, Mirror(tmp_path / "copy"), shared=SharedCopy()) as ledger:
            queries.clear()
            ledger.status(task)
            assert queries == []


def test_a_copy_with_another_last_block_answers_nothing(tasks, task, queries, tmp_path):
    mirror = Mirror(tmp_path / "copy")
    with following(tasks, mirror, shared=SharedCopy()):
        pass
    with closing(sqlite3.connect(mirror.path, isolation_level=None)) as connection:
        connection.execute("UPDATE meta SET value = x'00' WHERE name = 'tip'")
    with following(tasks, mirror, shared=SharedCopy()) as ledger:
        queries.clear()
        ledger.status(task), ledger.tasks()
    assert queries == ["tasks:Status", "tasks:List"]


def test_a_list_from_the_copy_has_what_the_job_has_not_heard_of(tasks, task, queries, tmp_path):
    mirror = Mirror(tmp_path / "copy")
    with (
        following(tasks, mirror, shared=SharedCopy()) as ledger,
        closing(sqlite3.connect(mirror.path, isolation_level=None, check_same_thread=False)) as blocking,
    ):
        blocking.execute("BEGIN IMMEDIATE")
        send(tasks.ledgers[SECOND], task)
        queries.clear()
        (release := threading.Timer(0.2, blocking.rollback)).start()
        senders = [each.participant for each in ledger.records(Reveal, {"task": task})]
        release.join()
    assert (senders, queries) == ([SECOND], [])


def test_masked_tasks_ask_the_peer_for_no_status_and_for_no_list_of_earlier_tasks(monkeypatch):
    def train(name, seed):
        first = {"w": np.random.default_rng(seed).normal(size=8)}
        network["North"].create_task(name, fl.weights_of(first), rounds=2, masking=True)
        network.train(name, model=lambda: dict(first), fit=lambda old, _: {"w": old["w"] / 2}, examples=50)

    replies, evaluate = [], RetryingContract.evaluate

    def noted(contract, name, /, *args):
        replies.append((name, reply := evaluate(contract, name, *args)))
        return reply

    with fl.local_network(["North", "South", "East"]) as network:
        train("earlier", 0)
        monkeypatch.setattr(RetryingContract, "evaluate", noted)
        train("later", 1)

    assert replies
    assert [name for name, reply in replies if name == "tasks:Status" or b"earlier" in reply] == []
