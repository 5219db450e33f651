"""How much of the ledger a job and its result read, as a task gets longer. The work is counted, not timed."""

import json
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from organisations import ORGANISATIONS, TASK, Consortium

from fabric_fl.aggregation import AggregationWorker
from fabric_fl.jobs.journal import Journal
from fabric_fl.learning.own_code.local_metrics import LocalMetrics
from fabric_fl.reporting.progress import progress, watch
from fl_chaincode import memory
from fl_chaincode.records import Model, Opening, Round, Settlement

ROUNDS = 12
OF_A_ROUND = tuple(f"{kind.PREFIX}/{TASK}/" for kind in (Round, Model, Settlement, Opening))


@pytest.fixture(scope="module", params=[{}, {"masking": {"groups": 1}}], ids=["plain", "masked"])
def played(request, tmp_path_factory):
    """A finished task, the reported rounds, and each call of the contract with the rounds' records that it read."""
    consortium, calls, reported = Consortium(tmp_path_factory.mktemp("long"), worker=AggregationWorker()), [], []
    dispatch, scan = memory.dispatch, memory.MemoryState.scan

    def scanned(state, start, end):
        for key, value in scan(state, start, end):
            state.reads[key] = state._committed[key][1]
            yield key, value

    def counted(state, caller, function, *others):
        outcome = dispatch(state, caller, function, *others)
        if state._history is consortium.chain._chain._history:  # An earlier test's thread may still query its ledger.
            calls.append((len(reported), function, [key for key in state.reads if key.startswith(OF_A_ROUND)]))
        return outcome

    def job(msp_id):
        with consortium.participant(msp_id, keep="horizon") as me:
            return me.train(TASK, on_round=reported.append if msp_id == ORGANISATIONS[0] else lambda _: None)

    with pytest.MonkeyPatch.context() as patch, consortium._worker, ThreadPoolExecutor(3) as pool:
        fields = {"rounds": ROUNDS, "k": 3, "min_updates": 3, "patience_s": 600, "horizon_rounds": 2}
        consortium.create_task(**fields, scoring={"rule": "merit"}, start="joined", **request.param)
        patch.setattr(memory.MemoryState, "scan", scanned)
        patch.setattr(memory, "dispatch", counted)
        watched, changes = [], watch(consortium.ledgers[ORGANISATIONS[0]], TASK)
        watcher = threading.Thread(target=watched.extend, args=[changes], daemon=True)  # The task may never end.
        watcher.start()
        results = list(pool.map(job, ORGANISATIONS))
        watcher.join(120)
        yield SimpleNamespace(consortium=consortium, calls=calls, reported=reported, result=results[0], watched=watched)


def test_no_call_of_a_job_or_a_watcher_reads_more_than_the_latest_rounds(played):
    rounds_read = Counter()
    for reported, function, keys in played.calls:
        if reported < ROUNDS - 4:  # At the end, each job reads its result.
            rounds_read[function] = max(rounds_read[function], len({key.split("/")[2] for key in keys}))

    assert "tasks:Status" in rounds_read
    assert {function: count for function, count in rounds_read.items() if count > 4} == {}


def test_on_round_gets_the_numbers_of_the_history(played):
    rows = played.result.history

    assert [round_.number for round_ in played.reported] == list(range(1, ROUNDS + 1))
    assert [round_.metrics["loss"] for round_ in played.reported] == [row["loss"] for row in rows]


def test_a_watcher_ends_with_each_rounds_final_state(played):
    def last_states(rounds):  # A validator may still attest after the settlement.
        return {each.round: replace(each, attested=(), agreeing=0) for each in rounds}

    assert last_states(played.watched) == last_states(progress(played.consortium.ledgers[ORGANISATIONS[0]], TASK))


def test_a_result_reads_each_round_once(played):
    played.calls.clear()
    with played.consortium.participant(ORGANISATIONS[0]) as me:
        me.result(TASK)
    read = Counter(key for _, _, keys in played.calls for key in keys if not key.startswith(Model.PREFIX))

    assert len(read) == ROUNDS * (2 + len(ORGANISATIONS))
    assert set(read.values()) == {1}
    assert sum(function != "participants:List" for _, function, _ in played.calls) <= 8  # Each notice needs names.
    assert "models:List" not in [function for _, function, _ in played.calls]  # It is quadratic after a revocation.


def test_a_journal_searches_for_masked_copies_only_at_the_start_and_at_the_end(tmp_path, monkeypatch):
    def publish(journal, number):
        journal.update_path(number).write_bytes(b"masked")
        entry = {"base": f"model {number}", "digest": "", "size": 6, "num_examples": 1, "nonce": ""}
        (journal.folder(number) / "update.json").write_text(json.dumps(entry))
        journal.forget_masked(f"model {number}")
        journal.keep_masked(number)
        return [int(path.name) for path in (tmp_path / TASK).iterdir() if (path / "masked.safetensors").exists()]

    publish(Journal(tmp_path, TASK), 1)
    restarted = Journal(tmp_path, TASK)
    assert publish(restarted, 2) == [2]
    with monkeypatch.context() as patch:
        patch.setattr(Path, "glob", lambda *_: pytest.fail("the folder was searched again"))
        assert [publish(restarted, number) for number in (3, 4)] == [[3], [4]]
    assert publish(Journal(tmp_path, TASK), 5) == [5]  # as another process would

    restarted.forget_masking()

    assert not list(tmp_path.rglob("masked.safetensors"))


def test_local_metrics_are_read_once_and_a_half_written_line_is_not_lost(tmp_path, monkeypatch):
    writer, reader, decoded = LocalMetrics(tmp_path, TASK), LocalMetrics(tmp_path, TASK), []
    loads = json.loads
    monkeypatch.setattr(json, "loads", lambda line: decoded.append(line) or loads(line))

    def steps_of(number):
        row = {"model": number, "digest": ""}
        reader.add_to([row])
        return row.get("steps")

    for number in range(1, 101):
        writer.log(number, steps=number)
        assert steps_of(number) == number
    assert len(decoded) <= 200
    with (tmp_path / TASK / "local-metrics.jsonl").open("ab", buffering=0) as file:
        file.write(b'\n{"model": 101, "met')
        assert steps_of(101) is None
        file.write(b'rics": {"steps": 7}}')

    assert (steps_of(101), steps_of(1)) == (7, 1)
