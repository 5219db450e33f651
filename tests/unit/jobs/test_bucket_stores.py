"""Three organisations whose stores are buckets in which they may get, put and delete, and which fail in between."""

import itertools
import re

import pytest
import s3
from organisations import ORGANISATIONS, TASK, Consortium
from waiting import wait_for

from fabric_fl.aggregation import AggregationWorker
from fabric_fl.audit import replay_task
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.blobs.remote import Remote

ROUNDS = 4


@pytest.fixture
def server(monkeypatch):
    s3.prepare(monkeypatch, retries=1)
    with s3.serving(s3.application(), "bucket") as server:
        yield server
        server.empty()


def test_task_survives_failing_buckets_and_keeps_only_blobs_within_its_horizon(server, tmp_path):
    options = {"endpoint_url": server.url, "key": "key", "secret": "secret"}
    with AggregationWorker() as worker:
        consortium = Consortium(tmp_path, worker=worker)
        consortium.stores = {
            msp_id: BlobStore(f"s3://bucket/{msp_id}", scratch=tmp_path / msp_id / "copies", **options)
            for msp_id in ORGANISATIONS
        }
        # nobody loses a round to a store that is away: the others wait for longer than that
        consortium.create_task(k=3, min_updates=3, budget=0, rounds=ROUNDS, horizon_rounds=2, patience_s=60)
        refused, written = itertools.count(), itertools.count()

        def refuse(method, _path, _key):
            """Take nothing once six blobs were written, until twenty were refused."""
            away = method == "PUT" and next(written) >= 6 and next(refused) < 20
            return (503, "SlowDown") if away else None

        server.refuse, server.hides = refuse, True
        consortium.run([consortium.participant(msp_id, keep="horizon") for msp_id in ORGANISATIONS], seconds=300)

        reader = BlobReader(consortium.stores["Org1MSP"], consortium.stores)
        audited = replay_task(consortium.ledgers["Org1MSP"], reader, TASK, tmp_path / "replay").rounds

    assert [round_.summary for round_ in audited] == ["not kept any more"] * 2 + ["identical"] * 2
    assert next(refused) > 20
    assert {model.number for model in consortium.models.values()} == {ROUNDS}
    assert len({model.digest for model in consortium.models.values()}) == 1
    assert [round_.status for round_ in consortium.ledgers["Org1MSP"].rounds(TASK)] == ["committed"] * ROUNDS
    asked = {re.sub(r" /bucket/Org\dMSP/([0-9a-f]{64}|alive-[0-9a-f]{32})$", "", line) for line in server.asked}
    assert asked == {"GET", "PUT", "DELETE"}, "each request is about one file: nothing is listed, moved or copied"


def test_no_round_waits_for_the_upload_of_a_state(tmp_path, monkeypatch):
    put = Remote._put
    with AggregationWorker() as worker:
        consortium = Consortium(tmp_path, worker=worker)
        consortium.stores = {
            msp_id: BlobStore(f"memory://{tmp_path.name}/{msp_id}", scratch=tmp_path / msp_id / "copies")
            for msp_id in ORGANISATIONS
        }
        consortium.create_task(k=3, min_updates=3, budget=0, rounds=3, patience_s=120)
        ledger = consortium.ledgers["Org1MSP"]

        def put_later(store, filesystem, source, path):
            """Take no state until the last model is committed, which therefore must not depend on one."""
            models = range(1, ledger.latest_model(TASK).j + 1)
            if source.name in {ledger.model(TASK, number).state for number in models}:
                wait_for(lambda: ledger.latest_model(TASK).j == 3, 100)
            put(store, filesystem, source, path)

        monkeypatch.setattr("fabric_fl.blobs.remote.TIMEOUT_S", 100.0)
        monkeypatch.setattr(Remote, "_put", put_later)
        consortium.run(seconds=300)

    states = [ledger.model(TASK, number).state for number in (1, 2, 3)]
    assert all(store.has(state) for store in consortium.stores.values() for state in states)
