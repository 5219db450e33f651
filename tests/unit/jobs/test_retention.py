"""Retention: which blobs and private files are kept once rounds are past a task's horizon."""

import logging

import numpy as np
import pytest
from lone_organisation import DATA, add_one, lone_participant, zeros
from organisations import ORGANISATIONS, TASK, Consortium
from scripted_rounds import NONCE, Script
from soaking import times

import fabric_fl as fl
from fabric_fl.aggregation import AggregationWorker, Tensors, UpdateBlob, UpdateHeader, encode
from fabric_fl.audit import replay_task
from fabric_fl.blobs import BlobReader, BlobRefusedError, BlobStore
from fl_chaincode.hashes import update_commitment

HORIZON = 2
PLAIN = {"k": 3, "min_updates": 2, "budget": 0, "horizon_rounds": HORIZON, "patience_s": 5}
DIVERGING = {"optimizer": "sgd", "learning_rate": "40", "epochs": 1, "batch_size": 8}


@pytest.fixture(scope="module")
def worker():
    with AggregationWorker() as lent:
        yield lent


@pytest.fixture
def consortium(tmp_path, worker):
    return Consortium(tmp_path, worker=worker)


def blobs(consortium, msp_id):
    return {path.name for path in (consortium.folder / msp_id / "store").iterdir() if "alive-" not in path.name}


def named(consortium, first, task=TASK):
    """Return the digests that are kept where the updates of models before the first-th are past the horizon."""
    ledger = consortium.ledgers["Org1MSP"]
    models = {model.j: model for model in ledger.models(task)}
    kept = {models[0].digest} | {
        digest for j in range(first - 1, len(models)) for digest in (models[j].digest, models[j].state)
    }
    for round_ in ledger.rounds(task):
        if round_.j >= first:
            kept |= {reveal.digest for _, reveal in ledger.updates(task, round_.number) if reveal is not None}
    return kept - {None}


def best(consortium):
    """Return the digests of the models with the lowest loss and the highest accuracy, and of their states."""
    ledger = consortium.ledgers["Org1MSP"]
    metrics = {scored.j: scored.settlement.metrics for scored in ledger.scores(TASK).rounds}
    by_loss = sorted(metrics, key=lambda j: metrics[j]["loss"])
    models = [ledger.model(TASK, j) for j in (by_loss[0], max(by_loss, key=lambda j: metrics[j].get("accuracy", 0)))]
    return {digest for model in models for digest in (model.digest, model.state)}


def test_horizon_retention_keeps_recent_rounds_and_the_best_model(consortium, tmp_path):
    consortium.create_task(**PLAIN, rounds=6, training=DIVERGING, quantisation={"f": 24, "bound": 2**30 - 1})
    (of_0_7_0 := consortium.folder / "Org1MSP/private" / TASK / "horizon.json").parent.mkdir(parents=True)
    of_0_7_0.write_text('{"rounds": 0, "left": []}')
    consortium.run([consortium.participant(msp_id, keep="horizon") for msp_id in ORGANISATIONS])
    assert not any(consortium.folder.rglob("horizon.json"))  # 0.6.0 would delete the best model that it lists.
    old = best(consortium)
    kept = named(consortium, first=5)
    assert old - kept
    for msp_id in ORGANISATIONS:
        assert blobs(consortium, msp_id) == kept | old
        folder = consortium.folder / msp_id / "private" / TASK
        assert sorted(path.name for path in folder.glob("0*")) == ["00000005", "00000006"]
    reader = BlobReader(consortium.stores["Org1MSP"], consortium.stores)
    audited = replay_task(consortium.ledgers["Org1MSP"], reader, TASK, tmp_path).rounds
    assert [round_.summary for round_ in audited] == ["not kept any more"] * 4 + ["identical"] * 2


@pytest.mark.soak
def test_sixty_rounds_take_no_more_room_than_six(tmp_path, worker, record_property):
    taken = {}
    record_property("count", times(20, 60))
    for rounds, keep in ((6, "all"), (times(20, 60), "horizon")):
        consortium = Consortium(tmp_path / keep, worker=worker)
        consortium.create_task(**PLAIN | {"horizon_rounds": 5}, rounds=rounds, scoring={"rule": "none"})
        consortium.run([consortium.participant(msp_id, keep=keep) for msp_id in ORGANISATIONS], seconds=600)
        files = [path for msp_id in ORGANISATIONS for path in (consortium.folder / msp_id).rglob("*") if path.is_file()]
        taken[keep] = len(files), sum(path.stat().st_size for path in files)
    assert taken["horizon"][0] <= taken["all"][0]
    assert taken["horizon"][1] <= taken["all"][1]


def test_default_retention_deletes_nothing(consortium):
    consortium.create_task(**PLAIN, rounds=4)
    consortium.run()
    for msp_id in ORGANISATIONS:
        assert blobs(consortium, msp_id) >= named(consortium, first=1)


class Killed(BaseException):
    pass


def test_cleanup_of_an_ended_task_resumes_after_the_process_is_killed(consortium, monkeypatch):
    deleted, delete = [], BlobStore.delete

    def killing(store, digest):
        if len(deleted) == 4:
            raise Killed
        deleted.append(digest)
        delete(store, digest)

    consortium.create_task(**PLAIN, rounds=5)
    consortium.run()
    me = consortium.participant("Org1MSP", keep="horizon")
    with monkeypatch.context() as patch:
        patch.setattr(BlobStore, "delete", killing)
        with pytest.raises(Killed):
            me.run(TASK)
    me.run(TASK)
    me.close()
    assert blobs(consortium, "Org1MSP") == named(consortium, first=4) | best(consortium)
    assert blobs(consortium, "Org2MSP") >= named(consortium, first=1)


def test_store_that_refuses_deletion_causes_one_warning_and_is_cleaned_up_later(consortium, monkeypatch, caplog):
    def refuse(_store, _digest):
        raise BlobRefusedError("this store does not allow deletion")

    consortium.create_task(**PLAIN, rounds=6)
    with monkeypatch.context() as patch:
        patch.setattr(BlobStore, "delete", refuse)
        consortium.run(
            [consortium.participant("Org1MSP", keep="horizon"), *map(consortium.participant, ORGANISATIONS[1:])]
        )
    told = [record for record in caplog.records if "FL-BLOB-REFUSED" in record.message]
    assert [record.levelno for record in told] == [logging.WARNING]
    assert blobs(consortium, "Org1MSP") >= named(consortium, first=1)
    me = consortium.participant("Org1MSP", keep="horizon")
    me.run(TASK)
    me.close()
    assert blobs(consortium, "Org1MSP") == named(consortium, first=5) | best(consortium)


def test_a_store_of_two_organisations_is_never_cleared(consortium, caplog):
    consortium.create_task(**PLAIN, rounds=4)
    link = consortium.folder / "another-name"
    link.symlink_to(consortium.folder / "Org1MSP" / "store")
    others = consortium.stores | {"Org2MSP": BlobStore(link)}
    shared = consortium.participant("Org1MSP", keep="horizon", others=others)
    consortium.run([shared, *map(consortium.participant, ORGANISATIONS[1:])])
    assert "the store of Org2MSP as well" in caplog.text
    assert blobs(consortium, "Org1MSP") >= named(consortium, first=1)


def test_retention_keeps_a_blob_that_another_task_refers_to(consortium):
    ledger = consortium.ledgers["Org1MSP"]
    started = []

    def start(step, _task, number):
        if step == "published" and number == 2 and not started:  # in round 2 there is model 1
            started.append(ledger.model(TASK, 1).digest)
            spec = ledger.task(TASK).to_json()
            del spec["sponsor"]
            ledger.create_task(spec | {"id": "task-2", "model": spec["model"] | {"initial": started[0]}})

    consortium.create_task(**PLAIN, rounds=5)
    consortium.run([consortium.participant(msp_id, keep="horizon", on_step=start) for msp_id in ORGANISATIONS])
    for msp_id in ORGANISATIONS:
        assert blobs(consortium, msp_id) == named(consortium, first=4) | best(consortium) | {*started}


@pytest.mark.parametrize("stored", ["as written", "missing", "damaged"])
def test_retention_keeps_the_models_of_an_ended_task_that_computed_the_same(tmp_path, stored):
    def train(name, rounds):
        me.create_task(
            name, fl.weights_of(zeros), masking=False, rounds=rounds, horizon_rounds=1, scoring={"rule": "none"}
        )
        me.train(name, DATA, model=zeros, fit=add_one, progress=False)

    with lone_participant(tmp_path) as me:
        train("short", 3)
        if stored == "missing":
            (tmp_path / "private" / ".kept" / "short.json").unlink()
        elif stored == "damaged":
            (tmp_path / "private" / ".kept" / "short.json").write_text("{")
        train("long", 7)
        models = me.ledger.models("long")

        assert [model.digest for model in me.ledger.models("short")] == [model.digest for model in models[:4]]
        assert [model.j for model in models if BlobStore(tmp_path / "blobs").has(model.digest)] == [0, 2, 3, 6, 7]


def test_a_late_validator_attests_what_is_within_the_horizon(consortium):
    """It finds nothing of the rounds before, and passes them over."""
    trainers = ["Org1MSP", "Org2MSP"]
    consortium.create_task(**PLAIN | {"k": 2, "patience_s": 600}, trainers=trainers, rounds=5)
    ledger = consortium.ledgers["Org1MSP"]

    def cleared():
        if ledger.latest_model(TASK).j < 5:
            return False
        kept = named(consortium, first=4)  # Models 1 and 2 can be among the best, and then stay with their states.
        return all(
            kept <= blobs(consortium, msp_id) and len(blobs(consortium, msp_id)) <= len(kept) + 4 for msp_id in trainers
        )

    consortium.run([consortium.participant(msp_id, keep="horizon") for msp_id in trainers], until=cleared)

    def attested():
        return [
            any(each.attestation.organisation == "Org3MSP" for each in ledger.attestations(TASK, number))
            for number in range(1, 6)
        ]

    late = consortium.participant("Org3MSP", keep="horizon")
    consortium.run([late], until=lambda: attested() == [False, False, False, True, True])


def test_retention_does_not_delete_a_foreign_blob_that_was_revealed_as_an_update(tmp_path):
    script = Script(tmp_path, horizon_rounds=1)
    store = script.consortium.stores["Org1MSP"]
    header = UpdateHeader("task-2", 1, "Org2MSP", "0" * 64, 10, 24)
    victim = store.put(encode(UpdateBlob(header, Tensors.in_order([("line", np.zeros(4, np.int32))]))))
    nonsense = store.put(b"nonsense")
    claims = {"Org1MSP": victim, "Org2MSP": nonsense, "Org3MSP": victim}
    for msp_id, blob in claims.items():
        commitment = update_commitment(TASK, 1, msp_id, script.task.model.initial, 10, blob.digest, NONCE)
        script.ledgers[msp_id].submit_update(TASK, 1, commitment)
    for msp_id, blob in claims.items():
        fields = {"digest": blob.digest, "size": blob.size, "num_examples": 10, "nonce": NONCE}
        script.ledgers[msp_id].reveal_update(TASK, 1, **fields)
    script.abort(1)
    files = script.initial, None
    for number in (2, 3, 4):
        files = script.honest(number, files)
    me = script.consortium.participant("Org1MSP", keep="horizon")
    me.run(TASK)
    me.close()
    assert store.has(victim.digest)
    assert not store.has(nonsense.digest)
