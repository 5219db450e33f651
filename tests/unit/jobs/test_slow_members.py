"""Whole rounds with a member that transfers, scores or queues for longer than the patience."""

import re
import threading
import time

import numpy as np
import pytest
import s3
from network_in_memory import NAMES, network_in_memory
from organisations import ORGANISATIONS, TASK, Consortium
from processor import patience_s
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.blobs import BlobStore
from fabric_fl.blobs.upload_queue import UploadQueue
from fabric_fl.jobs.roles import validator
from fabric_fl.jobs.waiting import patience, signs_of_life
from fabric_fl.tasks.taskfields import NO_DEADLINE

*QUICK, SLOW = ORGANISATIONS
KINDS = {"plain": {}, "sealed": {"sending": "sealed"}, "masked": {"masking": {"groups": 1}, "min_updates": 3}}


@pytest.mark.parametrize(("kind", "method"), [("plain", "PUT"), ("masked", "PUT"), ("sealed", "GET")])
def test_a_transfer_that_outlasts_the_deadline_costs_no_update(tmp_path, worker, monkeypatch, kind, method):
    s3.prepare(monkeypatch)
    monkeypatch.setattr(patience, "SLOWEST_BYTES_PER_S", 1)  # for which this tiny model is large
    seconds, delayed = patience_s(1) + 2, []
    with s3.serving(s3.application(), "bucket") as server:
        consortium = Consortium(tmp_path, worker=worker)
        bucket = lambda: BlobStore("s3://bucket/slow", endpoint_url=server.url, key="key", secret="secret")  # noqa: E731
        consortium.stores[SLOW], own = bucket(), bucket()
        assert not any(store.has("0" * 64) for store in (consortium.stores[SLOW], own))  # loads the driver
        shape = {"k": 3, "min_updates": 2, "rounds": 1, "budget": 0, "start": "joined", "scoring": {"rule": "none"}}
        consortium.create_task(**shape | KINDS[kind], patience_s=seconds)

        def delay(asked, path, _key):
            """Delay the requests for the update, which is the first blob that its author uploads after submitting."""
            if asked == "PUT" and re.search("[0-9a-f]{64}$", path) and (SLOW, "submitted", 1) in consortium.steps:
                delayed.append(path)
            if asked == method and path in delayed[:1]:
                time.sleep(2.5 * seconds)

        server.refuse = delay
        consortium.run([*map(consortium.participant, QUICK), consortium.participant(SLOW, store=own)])
        server.refuse = lambda *_: None
        server.empty()

    model = consortium.ledgers[SLOW].model(TASK, 1)
    assert delayed
    assert (model.round, model.included) == (1, ORGANISATIONS)


def test_a_long_round_waits_for_a_validator_at_work_so_that_it_is_paid_for_checking(consortium, monkeypatch):
    monkeypatch.setattr(signs_of_life, "INTERVAL_S", patience_s(1) / 2)
    monkeypatch.setattr(validator, "_LONG_ROUND_S", 0.0)
    consortium.create_task(k=3, min_updates=3, rounds=1, scoring={"rule": "merit"}, patience_s=NO_DEADLINE)
    ledger = consortium.ledgers[SLOW]
    note = consortium.stores[SLOW].note(signs_of_life.note_name(TASK, SLOW))

    def work_slowly(step, *_):
        if step == "trained":
            wait_for(note.read)
        if step == "aggregated":
            wait_for(lambda: len(ledger.attestations(TASK, 1)) >= 2)
            time.sleep(4 * signs_of_life.INTERVAL_S)

    consortium.run([*map(consortium.participant, QUICK), consortium.participant(SLOW, on_step=work_slowly)])

    assert ledger.model(TASK, 1).attested_by == ORGANISATIONS
    assert note.read() is None


def test_organisations_that_take_turns_in_one_process_are_all_in_the_model(tmp_path):
    seconds, turns = patience_s(1), []

    def fit(model, job):
        turns.append(threading.current_thread())
        if len(turns) == 3:
            time.sleep(seconds + 2)
        return [model[0] + job.data.mean()]

    data = {name: np.full(50, value) for name, value in zip(NAMES, (1.0, 2.0, 6.0), strict=True)}
    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("turns", fl.weights_of([np.zeros(1)]), rounds=1, patience_s=seconds)
        result = network.train("turns", data, model=[np.zeros(1)], fit=fit)

    assert result.model[0] == pytest.approx([3.0])
    assert result.left_out == {}


def test_a_job_that_fails_first_uploads_the_newest_model_and_state(tmp_path, worker, monkeypatch):
    s3.prepare(monkeypatch)
    monkeypatch.setattr(UploadQueue, "start", lambda queue: lambda: None)  # Nothing is uploaded in the background.

    def fail(step, _task, _round):
        if step == "published" and consortium.ledgers[SLOW].head(TASK).j:
            raise ZeroDivisionError

    with s3.serving(s3.application(), "bucket") as server:
        consortium = Consortium(tmp_path, worker=worker)
        bucket = lambda: BlobStore("s3://bucket/own", endpoint_url=server.url, key="key", secret="secret")  # noqa: E731
        alone = {"trainers": [SLOW], "validators": [SLOW], "q": 1, "k": 1, "min_updates": 1}
        consortium.create_task(**alone, rounds=2, budget=0, scoring={"rule": "none"})
        with pytest.raises(ZeroDivisionError):
            consortium.participant(SLOW, store=bucket(), on_step=fail).run(TASK)

        model = consortium.ledgers[SLOW].model(TASK, 1)
        assert [bucket().has(digest) for digest in (model.digest, model.state)] == [True, True]
        server.empty()
