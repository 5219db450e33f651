"""Separate jobs score each member of a masked task, and a failed exchange costs only that round's scores."""

import threading
import time
from contextlib import closing

import numpy as np
import pytest
from plants import Fleet
from separate_jobs import NAMES, separate_jobs
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.blobs import BlobStore, StoreWaitError
from fabric_fl.devices import DeviceTrainer
from fabric_fl.devices.enrolment import add_device
from fabric_fl.jobs.exchange import answering
from fabric_fl.jobs.exchange.holder import HolderRole
from fabric_fl.jobs.exchange.journal import ExchangeJournal
from fabric_fl.jobs.exchange.stores import RoundStores
from fabric_fl.jobs.roles.masked_trainer import MaskedRole
from fabric_fl.learning.registry import STUDIES
from fabric_fl.ledger import FLLedger
from fabric_fl.scoring.exchange.protocol import PROBE, SKETCH, Holder
from fl_chaincode.records import Opening, Vote
from fl_device.client import Device, Identity
from fl_device.data import OwnData
from hlf.osutil.ports import free_ports

WEIGHTS, BUDGET = 100, 2400
SLOPES = np.random.default_rng(0).normal(size=WEIGHTS)
EXCHANGE = {"rule": "merit", "exchange": 1}


def zeros():
    return {"w": np.zeros(WEIGHTS)}


def records(seed, count, factor=1.0):
    x = np.random.default_rng(seed).normal(size=(count, WEIGHTS))
    return x, factor * x @ SLOPES


def fit(model, job):
    x, y = job.data
    return {"w": model["w"] - 0.3 * x.T @ (x @ model["w"] - y) / len(y)}


def evaluate(model, data):
    x, y = data
    return {"loss": float(np.mean((x @ model["w"] - y) ** 2))}


@pytest.fixture
def jobs(tmp_path):
    with separate_jobs(tmp_path, tokens=2 * BUDGET) as jobs:
        prepare(jobs)
        yield jobs


def prepare(jobs, factor=1.0):
    """Give the members records of one linear model. Those of the last have the opposite outcomes."""
    signs = [1] * (len(jobs.members) - 1) + [-1]
    jobs.tables = {name: records(n, 400 + 50 * n, factor * signs[n]) for n, name in enumerate(jobs.members)}
    jobs.options = {
        name: {"model": zeros, "fit": fit, "evaluate": evaluate, "holdout": records(100 + n, 300, factor * signs[n])}
        for n, name in enumerate(jobs.members)
    }


def create(jobs, task="t", **fields):
    jobs.create(task, fl.weights_of(zeros), **{"rounds": 2, "budget": BUDGET, "scoring": EXCHANGE} | fields)


def scores_of(jobs, task="t", **fields):
    create(jobs, task, **fields)
    assert jobs.run(task, **jobs.options) == {}
    return jobs.creator.result(task).scores


def replacing(monkeypatch, method, name, replacement):
    """Let one organisation call `replacement(holder, original, *arguments)` in place of a method of `Holder`."""
    original = getattr(Holder, method)

    def patched(holder, *arguments):
        if holder.name == f"Org{1 + NAMES.index(name)}MSP":
            return replacement(holder, lambda *given: original(holder, *given), *arguments)
        return original(holder, *arguments)

    monkeypatch.setattr(Holder, method, patched)


def test_a_job_that_never_ends_its_turn_costs_no_scores(jobs):
    with (lock := threading.Lock()):
        for me in jobs.members.values():
            me._member.exchanging = lock

        scores = scores_of(jobs, rounds=1)

    assert [score.training > 0 for score in scores.values()] == [True, True, True, False]


@pytest.mark.parametrize(
    ("factor", "fields"), [(1, {}), (1, {"bits": 16}), (50_000, {})], ids=["usual", "16 bits", "prices"]
)
def test_a_harmful_member_earns_nothing_for_training_and_no_message_stays(jobs, factor, fields):
    prepare(jobs, factor)
    scores = scores_of(jobs, **fields)
    assert [score.training for score in scores.values()] == pytest.approx([600, 600, 600, 0], abs=90)
    assert [score.checking for score in scores.values()] == [150] * 4
    for me in jobs.members.values():
        assert not (me.private / "t" / "exchange").exists()
        files = [path for path in me._member.store.folder.iterdir() if path.is_file()]
        assert all(path.read_bytes()[8:9] == b"{" for path in files), "only models and updates remain"


def test_with_gradients_the_scores_are_those_of_a_plain_task(jobs):
    model, data = fl.learning.describe_mlp([WEIGHTS, 1], "mean_squared_error"), {}
    for n, name in enumerate(jobs.members):
        data[name] = tuple(each.astype("float32") for each in records(n, 300, 0.1))
    options = {name: {"model": None, "fit": None, "holdout": 0.3, "accept": "plain-updates"} for name in data}
    opened = {}
    for task, fields in (("plain", {"masking": False}), ("masked", {"scoring": EXCHANGE})):
        jobs.create(task, model, seed=0, training={"learning_rate": 0.01, "batch_size": 300}, **fields)
        assert jobs.run(task, data, **options) == {}
        openings = jobs.ledger.records(Opening, {"task": task})
        opened[task] = np.array([[[*each.scores.values()], [*each.new.values()]] for each in openings])
    assert opened["plain"].shape == (4, 2, 4)
    assert opened["masked"] == pytest.approx(opened["plain"], rel=0.01)


def test_a_withheld_answer_costs_one_wait_and_the_rounds_scores_but_no_bit_of_the_model(jobs, monkeypatch):
    def withhold_in_round_two(holder, answer, prober):
        if holder.round.number != 2 or prober != jobs.creator.msp_id:
            answer(prober)

    replacing(monkeypatch, "answer", "East", withhold_in_round_two)
    scores = scores_of(jobs, patience_s=8)
    first, second = (each.settlement for each in jobs.ledger.scores("t").rounds)
    assert (first.lacking, second.lacking) == (None, (jobs.creator.msp_id,))
    assert second.grades == first.grades
    checkers = jobs.ledger.model("t", 2).attested_by
    assert [second.payments[each] for each in checkers] == [first.payments[each] for each in checkers]
    assert scores["West"].training == 0 < scores["West"].checking
    assert scores.findings[-1] == (
        "1 of 2 rounds had no scores, so the trainers were paid by the contributions so far. In 1 round, a message "
        "from East was missing."
    )
    assert jobs.ledger.round("t", 2).status == "committed"
    scores_of(jobs, "unscored", budget=0, scoring={"rule": "none"})
    assert jobs.creator.latest("t").digest == jobs.creator.latest("unscored").digest


@pytest.mark.parametrize(
    ("method", "fault", "cause"),
    [
        ("share", lambda _, share, kind, secret: share(kind, secret + (kind == SKETCH)), "a message was false"),
        ("_encrypt", lambda _, encrypt, *given: encrypt(*given)[::-1], "a message from East was unreadable"),
    ],
    ids=["false", "unreadable"],
)
def test_a_bad_message_ends_the_wait_at_once_and_all_are_paid_equally(jobs, monkeypatch, method, fault, cause):
    replacing(monkeypatch, method, "East", fault)
    began, scores = time.monotonic(), scores_of(jobs)
    assert time.monotonic() - began < 35, "two waits take 40 s"
    assert [(score.contribution, score.training, score.checking) for score in scores.values()] == [(None, 450, 150)] * 4
    assert f"2 of 2 rounds had no scores, so the trainers were paid equally. In 2 rounds, {cause}" in str(scores)
    assert not list(jobs.ledger.records(Vote, {"task": "t"}))


def test_an_error_in_the_users_code_while_probing_ends_no_job(jobs):
    def fails_at_the_first_model(model, data):
        if not model["w"].any() and threading.current_thread() in failing:
            raise MemoryError("too large")
        return evaluate(model, data)

    def fit_and_mark(model, job):
        failing.add(threading.current_thread())
        return fit(model, job)

    failing = set()
    jobs.options["East"] |= {"evaluate": fails_at_the_first_model, "fit": fit_and_mark}
    assert "the job of East could not score" in str(scores_of(jobs, rounds=1))
    (warning,) = jobs.said("could not score round 1")
    assert "MemoryError: too large" in warning


def test_unexpected_errors_at_the_beginning_and_while_answers_are_read_cost_no_job_and_no_scores(jobs, monkeypatch):
    begun, read, parts, chunks = set(), set(), HolderRole._parts, BlobStore.chunks

    def begins_badly(role, *given):
        if role._context.msp_id == "Org4MSP" and not begun:
            begun.add(role)
            raise IndexError
        return parts(role, *given)

    def reads_badly(store, digest, size):
        if threading.current_thread().name == "score-answers" and digest not in read:
            read.add(digest)
            raise OSError
        return chunks(store, digest, size)

    monkeypatch.setattr(HolderRole, "_parts", begins_badly)
    monkeypatch.setattr(BlobStore, "chunks", reads_badly)
    assert scores_of(jobs, rounds=1, validators=NAMES[:3])["West"].contribution < 0.5
    assert (len(begun), len(read)) == (1, 3 * 4)


def test_a_store_that_refuses_notes_is_not_filled_with_sketches(jobs, monkeypatch):
    tries, announce = [], RoundStores.announce

    def refuses_in_the_east(stores, subject, digest):
        if stores._reader.msp_id != "Org3MSP" or subject != SKETCH:
            return announce(stores, subject, digest)
        tries.append(digest)
        raise StoreWaitError("no notes")

    monkeypatch.setattr(RoundStores, "announce", refuses_in_the_east)
    monkeypatch.setattr(answering, "_LONGEST_PAUSE_S", 0.02)
    assert "a message from East was missing" in str(scores_of(jobs, rounds=1, patience_s=4))
    assert len(tries) < 20


def test_an_organisation_of_devices_is_scored_and_scores_the_others(tmp_path):
    address, machines = f"127.0.0.1:{free_ports(1)[0]}", []
    for number in range(2):
        file, data = tmp_path / f"press-{number}.json", tmp_path / f"press-{number}.npz"
        add_device(tmp_path / "devices", file.stem, f"https://{address}", file)
        np.savez(data, **dict(zip("xy", records(10 + number, 200), strict=True)))
        machines.append(Device(Identity.load(file), OwnData(data)))
    model = fl.learning.describe_mlp([WEIGHTS, 1], "mean_squared_error")
    plant = DeviceTrainer(tmp_path / "devices", address, records(100, 300), enough=100, least=2)
    with closing(plant), Fleet(machines), separate_jobs(tmp_path, trainers=[plant, None, None, None]) as jobs:
        prepare(jobs)
        options = {name: {"model": None, "fit": None, "holdout": jobs.options[name]["holdout"]} for name in NAMES}
        jobs.tables["North"] = options["North"]["holdout"] = None
        jobs.create("t", model, scoring=EXCHANGE, training={"learning_rate": 0.1, "batch_size": 600})
        assert jobs.run("t", **options) == {}
        openings = list(jobs.ledger.records(Opening, {"task": "t"}))
    assert [[score > 0 for score in each.scores.values()] for each in openings[:3]] == [[True, True, True, False]] * 3


def test_a_job_that_is_started_again_shares_nothing_again_and_still_scores(jobs, monkeypatch):
    shared, may_answer = [], threading.Event()
    original = Holder.share
    monkeypatch.setattr(Holder, "share", lambda me, kind, secret: (original(me, kind, secret), shared.append(kind)))
    replacing(monkeypatch, "send_answer", "East", lambda _, send, *given: may_answer.is_set() and send(*given))
    create(jobs, rounds=1)
    jobs.start("t", **jobs.options)
    wait_for(lambda: shared.count(PROBE) == shared.count(SKETCH) == 4, 60)
    jobs.stop()
    assert not jobs.ledger.attestations("t", 1)
    may_answer.set()
    assert jobs.run("t", **jobs.options) == {}
    assert len(shared) == 8
    assert jobs.creator.result("t").scores["West"].contribution < 0.5


def test_a_trainer_that_does_not_validate_stays_until_a_slow_validator_has_its_answer(tmp_path, monkeypatch):
    def after_the_last_commit(_holder, share, kind, secret):
        if kind == PROBE:
            wait_for(lambda: jobs.ledger.head("t").j, 60)
            time.sleep(1.5)  # Every job sees the task's end meanwhile.
        share(kind, secret)

    replacing(monkeypatch, "share", "East", after_the_last_commit)
    with separate_jobs(tmp_path, tokens=BUDGET) as jobs:
        prepare(jobs)
        scores = scores_of(jobs, rounds=1, validators=NAMES[:3])
    assert scores["West"].contribution < 0.5
    assert scores["East"].checking == 0


def test_with_two_groups_each_member_is_scored_and_the_other_groups_keys_are_verified(tmp_path, monkeypatch):
    verified, verify = set(), MaskedRole._require_signed_key

    def noting(role, record):
        verified.add((role._context.msp_id, record.participant))
        verify(role, record)

    monkeypatch.setattr(MaskedRole, "_require_signed_key", noting)
    with separate_jobs(tmp_path, (*NAMES, "Hill", "Lake"), tokens=BUDGET) as jobs:
        prepare(jobs)
        *honest, harmful = scores_of(jobs, rounds=1, masking={"groups": 2}).values()
    assert harmful.contribution < 0.5 < 0.9 < min(score.contribution for score in honest)
    assert len(verified) == 6 * 5


def test_a_member_that_wants_masks_alone_sends_nothing(jobs):
    jobs.members["East"]._member.allows_exchange = False
    create(jobs)
    assert jobs.run("t", jobs.only("East"), **jobs.options)["East"].code == "FL-TASK-EXCHANGE"
    assert len(jobs.ledger.status("t").absent) == 4


@pytest.mark.parametrize(
    ("change", "why"),
    [({"rounds": 5}, "fewer than 25 weights"), ({"q": 1}, "fewer than three")],
)
def test_a_joiner_checks_the_conditions_again(jobs, monkeypatch, change, why):
    create_task = FLLedger.create_task
    change = change | ({"validators": [jobs.creator.msp_id]} if "q" in change else {})
    monkeypatch.setattr(FLLedger, "create_task", lambda ledger, spec, *rest: create_task(ledger, spec | change, *rest))
    create(jobs, budget=0)
    error = jobs.run("t", jobs.only("East"), **jobs.options)["East"]
    assert (error.code, why in error.message) == ("FL-TASK-EXCHANGE", True)
    assert len(jobs.ledger.status("t").absent) == 4


def test_a_joiner_refuses_an_analysis_whose_creator_has_added_the_exchange(jobs, monkeypatch):
    create_task = FLLedger.create_task

    def as_analysis(ledger, spec, *rest):
        return create_task(ledger, spec | {"model": spec["model"] | {"kind": next(iter(STUDIES))}}, *rest)

    monkeypatch.setattr(FLLedger, "create_task", as_analysis)
    create(jobs)
    with pytest.raises(fl.FabricFLError, match="although it adds up totals"):
        jobs.members["East"].run("t")
    assert len(jobs.ledger.status("t").absent) == 4


def test_a_job_has_its_transcript_on_disk_before_it_answers(jobs, monkeypatch):
    def asks_for_another(holder, send, prober, values):
        allowed.append(ExchangeJournal(jobs.members["East"].private / "t").may_answer(holder.round.j, prober, "aa"))
        send(prober, values)

    allowed = []
    replacing(monkeypatch, "send_answer", "East", asks_for_another)
    scores_of(jobs, rounds=1)
    assert allowed == [False] * 4


def test_the_first_transcript_for_a_model_and_prober_holds_for_every_process_on_the_folder(tmp_path):
    first, second = ExchangeJournal(tmp_path), ExchangeJournal(tmp_path)
    assert second.may_answer(1, "B", "cc")
    assert first.may_answer(1, "A", "aa")
    with (tmp_path / "exchange" / "answered").open("a") as file:
        file.write("\n3 A torn")
    assert [second.may_answer(j, "A", each) for j, each in ((1, "bb"), (1, "aa"), (2, "bb"))] == [False, True, True]
    first.forget(1)
    assert not ExchangeJournal(tmp_path).may_answer(1, "A", "bb")
