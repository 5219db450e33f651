"""`fabric-fl store free`, the service's timer, and what `audit` and `doctor` say about ended tasks' files."""

import copy
import errno
import hashlib
import itertools
import json
import os
import shutil
import signal
import sys
import threading
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import s3
from organisations import ORGANISATIONS, TASK, Consortium, specification
from scripted_rounds import NONCE

from fabric_fl.aggregation import Tensors, UpdateBlob, UpdateHeader, encode
from fabric_fl.blobs import BlobStore
from fabric_fl.jobs.journal import Journal
from fabric_fl.jobs.lock import job_lock
from fabric_fl.jobs.standing.freeing_timer import free_due_tasks
from fabric_fl.learning.datasets.holdout import HoldoutMemory
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.ledger.newer_tasks import read_listed
from fabric_fl.network.doctor.ended_tasks import largest_tasks
from fabric_fl.tasks.create import create_task
from fabric_fl.tasks.taskfile import TaskDraft
from fl_chaincode.hashes import update_commitment
from hlf import gateway
from hlf.profile import ParticipantFile

ROUNDS = 4
FIELDS = {"k": 3, "min_updates": 3, "budget": 0, "patience_s": 60, "horizon_rounds": 100}
DIVERGING = {"optimizer": "sgd", "learning_rate": "40", "epochs": 1, "batch_size": 8}
CLIPPING = {"f": 24, "bound": 2**30 - 1}  # A bound below the usual one clips, where that would stop the job.
DAY = 86_400
ALL_FREED = (
    "Rounds 1 to 4 could not be recomputed, because Org1MSP, Org2MSP and Org3MSP freed the files after the task's end."
)
LOST = "could not be recomputed, because files are missing or cannot be read."


@pytest.fixture(scope="module")
def finished(tmp_path_factory, worker):
    """Three organisations after a task whose best model is not its last."""
    consortium = Consortium(tmp_path_factory.mktemp("finished"), worker=worker)
    consortium.create_task(**FIELDS, rounds=ROUNDS, training=DIVERGING, quantisation=CLIPPING)
    consortium.run()
    return consortium


@pytest.fixture
def chain(finished):
    """A copy of the ledger of `finished`."""
    chain, blocks = MemoryLedger(ORGANISATIONS), finished.chain._chain
    chain._chain = copy.deepcopy(blocks, {id(blocks._lock): threading.Lock()})
    return chain


@pytest.fixture
def site(finished, call, tmp_path):
    """The folder of Org1MSP. All three organisations' folders have copies of their files."""
    for number, msp_id in enumerate(ORGANISATIONS, start=1):
        shutil.copytree(finished.folder / msp_id / "store", tmp_path / f"org{number}" / "blobs")
        shutil.copytree(finished.folder / msp_id / "private", tmp_path / f"org{number}" / "private")
    return tmp_path / "org1"


@pytest.fixture
def ledger(chain):
    return chain.client("Org1MSP")


def best_number(ledger):
    losses = {scored.j: scored.settlement.metrics["loss"] for scored in ledger.scores(TASK).rounds}
    return min(losses, key=losses.get)


def best_numbers(ledger):
    accuracies = {scored.j: scored.settlement.metrics["accuracy"] for scored in ledger.scores(TASK).rounds}
    return sorted({best_number(ledger), max(accuracies, key=accuracies.get)})


def digests(ledger, *numbers):
    return {digest for j in numbers for digest in (ledger.model(TASK, j).digest, ledger.model(TASK, j).state) if digest}


def staying(ledger):
    assert 0 < best_number(ledger) < ROUNDS
    return digests(ledger, 0, *best_numbers(ledger), ROUNDS)


def spare_number(ledger):
    return min({1, 2, 3} - {*best_numbers(ledger)})


def blobs(site):
    """Return the digests of the intact blobs in a store."""
    files = (site / "blobs").glob("[0-9a-f]" * 64)
    return {file.name for file in files if hashlib.sha256(file.read_bytes()).hexdigest() == file.name}


def files(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def size(folder):
    return sum(map(len, files(folder).values()))


def free(call, task=TASK, organisations=(1,)):
    for number in organisations:
        done = call("store", "free", task, "--yes", organisation=number)
        assert done.exit_code == 0, done.stderr
    return done


def configure(site, **changes):
    file = site / "participant.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | changes))
    return ParticipantFile.load(file)


def create_from(ledger, number, name="next"):
    model = ledger.task(TASK).model.to_json() | {"initial": ledger.model(TASK, number).digest}
    return ledger.create_task(specification(**FIELDS, id=name) | {"model": model})


def cancel(chain, task):
    clients = [chain.client(msp_id) for msp_id in ORGANISATIONS]
    clients[0].cancel_task(task)
    for client in clients:
        client.vote(task, 1, "abort", client.status(task).round.attempt)
    clients[0].abort(task, 1)


def test_the_listing_deletes_nothing_and_its_figures_are_those_of_the_disk(call, site, ledger):
    before, store, private = files(site), size(site / "blobs"), size(site / "private" / TASK)
    (listed,) = json.loads(call("store", "free", "--json").stdout)
    assert (listed["task"], listed["store"], listed["private"]) == (TASK, store, private)
    assert call("store", "free", TASK).exit_code == 1  # Nobody answers its question.
    assert files(site) == before

    assert free(call).stdout.endswith(
        f"of {TASK}; models 0, {', '.join(map(str, best_numbers(ledger)))} and {ROUNDS} stay.\n"
    )
    assert blobs(site) == staying(ledger)
    left = size(site / "blobs") - 32 + size(site / "private" / TASK)  # The statement has 32 bytes.
    assert store + private - left == listed["freeable"]
    assert call("store", "free", "--all").stdout == "There is nothing to free.\n"


def test_freeing_deletes_what_a_killed_job_has_left_in_the_store(call, site, monkeypatch):
    monkeypatch.setattr("fabric_fl.blobs.downloads._UNFINISHED_S", -1)
    left = site / "blobs" / f".{'a' * 16}-k3_x9abc.part"
    left.write_bytes(b"the beginning of a blob")

    free(call)

    assert not left.exists()


def test_only_journals_and_scaffold_leave_the_private_folder(call, site):
    private = site / "private"
    for name in ("own/00000004.safetensors", "local/00000004.safetensors", "scaffold/00000004.safetensors"):
        (private / TASK / name).parent.mkdir()
        (private / TASK / name).write_bytes(b"weights")
    (private / ".equal-records").unlink()  # as in the folder of an earlier release
    (private / TASK / "00000004" / "model.safetensors").write_bytes(b"the only copy, which no job has published")
    before = files(private)
    shutil.copytree(private, site / "unfreed")
    free(call)
    gone = {Path(name).parts[1] for name in before.keys() - files(private).keys()}
    assert gone == {"00000001", "00000002", "00000003", "scaffold"}

    shutil.rmtree(private / TASK / "00000004")
    assert HoldoutMemory(private).may_divide() is HoldoutMemory(site / "unfreed").may_divide() is False


def test_audit_says_who_freed_which_rounds(call, site, ledger):
    free(call)
    assert call("audit", TASK).exit_code == 0  # The others still have the files, and the audit fetches them again.
    free(call, organisations=(1, 2, 3))
    done = call("audit", TASK, "--json")
    assert (done.exit_code, done.stderr.splitlines()) == (
        3,
        [
            ALL_FREED,
            f"Verdict: {TASK} is not fully checked: 0 of 4 committed rounds were recomputed, and no fault was found.",
        ],
    )
    assert [round_["freed_by"] for round_ in json.loads(done.stdout)["rounds"]] == [list(ORGANISATIONS)] * ROUNDS
    assert call("models", "export", TASK, "--out", site / "best.npz").exit_code == 0


@pytest.mark.parametrize("fault", ["no statement", "corrupt update", "lost best model"])
def test_a_statement_hides_no_loss_and_no_damage(call, site, ledger, fault):
    free(call, organisations=(1, 2, 3))
    stores = [site.with_name(f"org{number}") / "blobs" for number in (1, 2, 3)]
    if fault == "no statement":
        next(stores[2].glob("alive-*")).unlink()
        lost = "Rounds 1 to 4"
    elif fault == "corrupt update":
        reveal = ledger.updates(TASK, 3)[2].reveal  # not the first that the round lacks
        (stores[1] / reveal.digest).write_bytes(bytes(reveal.size))
        lost = "Round 3"
    else:
        for store in stores:
            (store / ledger.model(TASK, best_number(ledger)).digest).unlink()
        lost = f"Round {best_number(ledger) + 1}"
    assert f"{lost} {LOST}" in call("audit", TASK).stderr.splitlines()


def test_a_model_stays_from_which_another_task_starts_also_after_that_is_freed(call, site, chain, ledger):
    create_from(ledger, number := spare_number(ledger))
    free(call)
    assert "next cannot be freed: it is still running" in call("store", "free", "next", "--yes").stderr
    cancel(chain, "next")
    free(call, "next")
    free(call)
    assert blobs(site) == staying(ledger) | {ledger.model(TASK, number).digest}


def test_a_model_stays_from_which_a_task_starts_while_its_own_is_being_freed(call, site, ledger, monkeypatch):
    number, delete = spare_number(ledger), BlobStore.delete

    def create_and_delete(store, digest):
        if ledger.find_task("next") is None:
            create_from(ledger, number)
        return delete(store, digest)

    monkeypatch.setattr(BlobStore, "delete", create_and_delete)
    free(call)
    assert blobs(site) == staying(ledger) | {ledger.model(TASK, number).digest}


def test_an_initial_model_that_is_freed_before_its_task_is_on_the_ledger_is_stored_again(
    call, site, ledger, monkeypatch
):
    digest, create = ledger.model(TASK, spare_number(ledger)).digest, FLLedger.create_task
    spec = specification(**FIELDS, id="next") | {"model": ledger.task(TASK).model.to_json() | {"initial": digest}}

    def free_and_create(*arguments):
        free(call)
        assert digest not in blobs(site)
        return create(*arguments)

    monkeypatch.setattr(FLLedger, "create_task", free_and_create)
    create_task(ledger, BlobStore(site / "blobs"), "Org1MSP", TaskDraft(spec, (site / "blobs" / digest).read_bytes()))
    assert digest in blobs(site)


def test_journals_stay_until_the_rule_for_held_out_records_is_stored(call, site, monkeypatch):
    def fail(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    (site / "private" / ".equal-records").unlink()  # as in the folder of an earlier release
    before = files(site / "private" / TASK)
    monkeypatch.setattr("fabric_fl.learning.datasets.holdout.write_atomically", fail)
    assert "FL-JOURNAL" in call("store", "free", TASK, "--yes").stderr
    assert files(site / "private" / TASK) == before


def test_updates_of_an_aborted_round_go_but_not_a_foreign_blob_that_a_trainer_named(call, site, chain, ledger):
    store, base = BlobStore(site / "blobs"), create_from(ledger, 0).model.initial

    def update(task, msp_id):
        return UpdateBlob(UpdateHeader(task, 1, msp_id, base, 10, 24), Tensors.in_order([("a", np.zeros(4, np.int32))]))

    journal = Journal(site / "private", "next")
    unrevealed = journal.record_update(1, base, update("next", "Org1MSP"))
    store.adopt(journal.update_path(1), unrevealed.digest)
    own, foreign = (store.put(encode(update(task, "Org2MSP"))) for task in ("next", "another"))
    claims = {"Org1MSP": unrevealed, "Org2MSP": own, "Org3MSP": foreign}
    for msp_id, blob in claims.items():
        chain.client(msp_id).submit_update(
            "next", 1, update_commitment("next", 1, msp_id, base, 10, blob.digest, NONCE)
        )
    for msp_id, blob in list(claims.items())[1:]:
        chain.client(msp_id).reveal_update("next", 1, digest=blob.digest, size=blob.size, num_examples=10, nonce=NONCE)
    cancel(chain, "next")
    before = blobs(site)
    free(call, "next")
    assert before - blobs(site) == {unrevealed.digest, own.digest}


def change_record(chain, key, **changes):
    value, version = chain._chain._committed[key]
    changed = json.dumps(json.loads(value) | changes, sort_keys=True, separators=(",", ":"))
    chain._chain._committed[key] = changed.encode(), version


def test_all_models_of_trees_stay(call, site, chain, ledger):
    change_record(chain, f"task/{TASK}", model=ledger.task(TASK).model.to_json() | {"kind": "trees"})
    assert free(call).stdout.endswith("; all models stay.\n")
    assert blobs(site) == digests(ledger, *range(ROUNDS + 1))


@pytest.mark.parametrize(
    "reason",
    [
        "round 4 is not paid yet",
        "your job for it is still running",
        "your store is also that of Org2MSP",
        "a newer fabric-fl has created it",
        "only your operator, Org2MSP, can delete your blobs",
    ],
)
def test_a_task_that_is_needed_stays_whole(call, site, chain, ledger, monkeypatch, reason):
    if "paid" in reason:
        change_record(chain, f"head/{TASK}", unsettled=[4])
    elif "newer" in reason:
        newer = read_listed(ledger.task(TASK).to_json() | {"sketch": 64})
        monkeypatch.setattr(FLLedger, "tasks", lambda _: (newer,))
    elif "also" in reason:
        configure(site, stores={"Org2MSP": "blobs"})
    elif "operator" in reason:
        configure(site, store="https://localhost/Org2MSP/guests/Org1MSP")
    with job_lock(site / "private", TASK if "job" in reason else "another"):
        before = files(site / "blobs"), files(site / "private" / TASK)
        done = call("store", "free", TASK, "--yes")
        assert (files(site / "blobs"), files(site / "private" / TASK)) == before
    assert (done.exit_code, f"FL-STORE-NEEDED: {TASK} cannot be freed: {reason}" in done.stderr) == (1, True)


def is_killed_at(step, action, prepare, tries=3):
    """Run `action` in a child process, which gets SIGKILL just before its change number `step` to any file."""
    prepare()
    if not (child := os.fork()):
        steps = itertools.count()

        def watch(event, arguments):
            writes = event == "open" and arguments[2] & (os.O_WRONLY | os.O_RDWR)
            if (writes or event in ("os.remove", "os.rename", "os.rmdir", "os.mkdir")) and next(steps) == step:
                os.kill(os.getpid(), signal.SIGKILL)

        sys.dont_write_bytecode = True
        sys.addaudithook(watch)
        try:
            action()
            os._exit(0)
        finally:
            os._exit(1)
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    # If an earlier test has used gRPC, it starts its threads again in the child, where they can crash.
    if status in (-signal.SIGSEGV, -signal.SIGABRT) and tries > 1:
        return is_killed_at(step, action, prepare, tries - 1)
    assert status in (0, -signal.SIGKILL)
    return bool(status)


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_command_killed_at_any_step_loses_nothing_and_a_second_run_completes_it(call, site, ledger, tmp_path):
    create_from(ledger, number := spare_number(ledger))
    kept = staying(ledger) | {ledger.model(TASK, number).digest}
    shutil.copytree(site, tmp_path / "whole")
    everything, before = blobs(site), files(site)
    free(call, organisations=(2, 3, 1))
    expected = files(site)

    def restore():
        shutil.rmtree(site)
        shutil.copytree(tmp_path / "whole", site)

    for step in itertools.count():
        if not is_killed_at(step, lambda: free(call), restore):
            break
        assert blobs(site) >= kept
        left = files(site)
        assert all(left[name] == before[name] for name in expected.keys() & before.keys())
        if blobs(site) != everything:
            assert LOST not in call("audit", TASK).stderr
        free(call)
        # A temporary file of a few bytes can stay behind.
        assert {name: data for name, data in files(site).items() if name in expected or name in before} == expected
    assert step > len(before.keys() - expected.keys()) > 20


def test_the_service_frees_a_task_only_if_asked_and_days_after_it_saw_the_end(call, site, ledger):
    settings, before = configure(site, free_after_days=30), files(site)
    for day in (0, 1000):
        free_due_tasks(ledger, replace(settings, free_after_days=None), day * DAY)
    assert files(site) == before
    everything = blobs(site)
    for day in (1000, 1029.9):
        free_due_tasks(ledger, settings, day * DAY)
    assert blobs(site) == everything
    free_due_tasks(ledger, settings, 1030 * DAY)
    assert blobs(site) == staying(ledger)


def test_doctor_names_the_largest_task_first(call, site, chain, ledger, monkeypatch):
    monkeypatch.setattr("fabric_fl.jobs.standing.connection.connect", gateway.connect)
    create_from(ledger, 0, "a-small-one")
    cancel(chain, "a-small-one")
    (check,) = largest_tasks([site])
    assert (check.findings, check.warnings) == ((), ())
    taken = size(site / "blobs") + size(site / "private" / TASK)
    assert f"most of all for {TASK} ({taken / 1e3:.3g} kB) and a-small-one (" in check.notes[0]


def test_a_bucket_is_freed_without_listing_only_after_it_took_the_statement(call, site, ledger, monkeypatch):
    s3.prepare(monkeypatch, retries=1)
    with s3.serving(s3.application(), "bucket") as server:
        options = {"endpoint_url": server.url, "key": "key", "secret": "secret"}
        bucket, everything = BlobStore("s3://bucket/org1", **options), blobs(site)
        for digest in everything:
            bucket.put(site / "blobs" / digest)
        configure(site, store="s3://bucket/org1", store_options={"Org1MSP": options})
        stores = {"Org1MSP": "s3://bucket/org1", "Org3MSP": "../org3/blobs"}
        configure(site.with_name("org2"), stores=stores, store_options={"Org1MSP": options})
        server.hides, deletions = True, itertools.count()
        assert json.loads(call("store", "free", "--json").stdout)[0]["store"] == size(site / "blobs")

        server.refuse = lambda method, *_: (403, "AccessDenied") if method == "PUT" else None
        assert "FL-STORE-STATEMENT" in call("store", "free", TASK, "--yes").stderr
        assert not any(line.startswith("DELETE") for line in server.asked)
        server.refuse = lambda method, *_: (403, "AccessDenied") if method == "DELETE" and next(deletions) > 3 else None
        assert "FL-BLOB-REFUSED" in call("store", "free", TASK, "--yes").stderr
        server.refuse = lambda *_: None
        free(call, organisations=(1, 2, 3))

        assert set(filter(bucket.has, everything)) == staying(ledger)
        assert call("audit", TASK, organisation=2).stderr.splitlines()[0] == ALL_FREED
        assert not any("?" in line for line in server.asked)
        server.empty()


def test_a_report_does_not_fill_a_freed_store_again(call, site, ledger):
    free(call)

    assert call("report", TASK, "--out", site / "report.html").exit_code == 0

    assert blobs(site) == staying(ledger)
    assert "4 of 4 committed rounds were recomputed" in (site / "report.html").read_text()
