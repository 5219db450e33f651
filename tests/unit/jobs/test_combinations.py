"""Every allowed pair of a task's options and mishaps gives the oracle's models, keeps all tokens, and passes the audit.

The ledger only gives the task, and says who answered in each round. The oracle computes everything else, except
that it checks, and then adopts, how a member has rounded its update at random.
"""

import random
import threading
import time
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from contextlib import ExitStack
from itertools import combinations

import grpc
import independent_round
import numpy as np
import pytest
from agreeing import Agreeing
from own_rules import damped
from processor import patience_s
from soaking import times
from training_oracle import Federation, gradient
from waiting import wait_for

from bench.lines import Line, relay
from bench.store_server import serving
from fabric_fl import FabricFLError
from fabric_fl.aggregation import encode
from fabric_fl.aggregation.masking.narrow import NarrowUpdate
from fabric_fl.audit import replay_task
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.jobs.roles.masked_trainer import MaskedRole
from fabric_fl.jobs.waiting import patience, signs_of_life
from fabric_fl.learning import describe_mlp, make_update
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.memory import MemoryLedger
from fl_chaincode.specification import ALGORITHMS, ROBUST, SCORING, STEPS
from hlf.gateway.errors import CommitStatusError, EvaluateError

pytestmark = pytest.mark.soak

SWITCHES = ("masks", "sampling", "decay", "own", "unequal", "clipping", "absence", "restart", "outage", "slow", "line")
OPTIONS = {
    "algorithm": (None, "fedprox", "scaffold"),
    "server": ("fedavg", "fedavgm", "fedadagrad", "fedadam", "fedyogi"),
    "rule": ("none", "norm-bound", "median", "trimmed-mean", "krum", "multi-krum", "own"),
    "sending": ("sealed", "in two steps"),
    "scoring": ("merit", "standing", "leave-one-out", "none"),
    "bits": (None, 8, 16),
    **dict.fromkeys((*SWITCHES, "guard"), (False, True)),
}
WEIGHTED = OPTIONS["rule"][:2]
FORBIDDEN = [
    *((("algorithm", "scaffold"), ("server", step)) for step in OPTIONS["server"][1:]),
    *((("algorithm", "scaffold"), ("rule", rule)) for rule in OPTIONS["rule"][2:]),
    (("scoring", "leave-one-out"), ("masks", True)),
    (("masks", True), ("sampling", True)),
    (("bits", 8), ("masks", True)),
    (("bits", 16), ("masks", False)),
    (("bits", 16), ("sampling", True)),
    (("scoring", "leave-one-out"), ("bits", 16)),
    *((("rule", rule), ("guard", True)) for rule in OPTIONS["rule"][2:-1]),
    (("rule", "own"), ("masks", True)),
    (("rule", "own"), ("bits", 16)),
]
PLAINEST = {name: values[0] for name, values in OPTIONS.items()}
HARDEST = [
    PLAINEST | dict.fromkeys(SWITCHES, True) | {"algorithm": "scaffold", "rule": rule, without: False, "bits": bits}
    for without, narrow in (("masks", 8), ("sampling", 16))
    for rule, bits in (("none", None), ("norm-bound", None), ("norm-bound", narrow))
]
"""SCAFFOLD carries state from round to round, so it also meets all switches at once."""
TASK, ROUNDS, BUDGET = "task", 4, 100_003
NETWORK = describe_mlp([2, 3, 1], "mean_squared_error")
SEEDS = range(times(1, 12))
UNEQUAL = (9, 14, 61, 20, 37)


def pairs_of(case):
    return set(combinations(case.items(), 2))


def covering(seed):
    """Draw cases until every allowed pair has occurred: each time the one with most new pairs among some."""
    draw = random.Random(seed)
    items = [(name, value) for name, values in OPTIONS.items() for value in values]
    missing = [pair for pair in combinations(items, 2) if pair[0][0] != pair[1][0] and pair not in FORBIDDEN]
    while missing:
        drawn = ({name: draw.choice(values) for name, values in OPTIONS.items()} | dict(missing[0]) for _ in range(300))
        allowed, wanted = (case for case in drawn if pairs_of(case).isdisjoint(FORBIDDEN)), set(missing)
        best = max(allowed, key=lambda case: len(pairs_of(case) & wanted))
        covered = pairs_of(best)
        missing = [pair for pair in missing if pair not in covered]
        yield best


def name_of(case):
    return "+".join(name if value is True else str(value) for name, value in case.items() if value).replace(" ", "-")


def options_of(task):
    options = {
        "algorithm": task.training.algorithm,
        "server": task.server.step,
        "rule": task.aggregation.rule,
        "scoring": task.scoring.rule,
        "masks": task.masking is not None,
        "sampling": task.k < len(task.trainers),
        "decay": task.training.decay == "0.7",
        "own": task.own is not None,
        "bits": task.bits,
        "guard": task.guard is not None,
    }
    return options if task.masking else options | {"sending": task.sending or "in two steps"}


def examples(site, count):
    x = np.random.default_rng(site).normal(site % 3 - 1, 1, (count, 2)).astype(np.float32).astype(float)
    return x, (x @ [1 - site % 4, 0.5] + site % 2).astype(np.float32).astype(float)


class KilledError(Exception):
    pass


class Unreliable:
    """A member's connection. In an outage, its next transaction loses its answer, and then a read fails."""

    def __init__(self, contract):
        self._contract, self.failures = contract, 0

    def submit(self, *args):
        answer = self._contract.submit(*args)
        if self.failures == 2:
            self.failures = 1
            raise CommitStatusError("connection refused", grpc_code=grpc.StatusCode.UNAVAILABLE)
        return answer

    def evaluate(self, *args):
        if self.failures == 1:
            self.failures = 0
            raise EvaluateError("connection refused", grpc_code=grpc.StatusCode.UNAVAILABLE)
        return self._contract.evaluate(*args)


class Trial:
    """The members of one case, on a ledger in memory. The first three validate, and the others may be absent."""

    def __init__(self, case, folder, worker):
        self.case, self._folder, self._worker = case, folder, worker
        draw = random.Random(name_of(case))
        self.groups = (draw.choice((1, 2)) if case["rule"] in WEIGHTED else 3) if case["masks"] else 0
        self.members = [f"Org{number + 1}MSP" for number in range(max(3 * self.groups, 4 + case["sampling"]))]
        sizes = [UNEQUAL[site % 5] if case["unequal"] else 16 for site in range(len(self.members))]
        self.data = {member: examples(site, sizes[site]) for site, member in enumerate(self.members)}
        self.stores = {member: BlobStore(folder / member / "store") for member in self.members}
        if case["guard"]:  # The last member has its target in another unit.
            x, y = self.data[self.members[-1]]
            self.data[self.members[-1]] = x, 40 * y
        self._chain = MemoryLedger(self.members)
        self._connections = {member: Unreliable(self._chain.client(member)._contract) for member in self.members}
        self.ledger = self._chain.client(self.members[0])
        self._fatal = draw.choice(("trained", "journaled", "submitted", "aggregated", "attested", "committed"))
        self.trained = []
        self.rule = damped if case["rule"] == "own" else None
        self.mishaps = {name for name in ("absence", "restart", "outage", "slow") if case[name]}
        self.slow = None
        self.line, self.others = Line(down=50_000, breaks_after=5_000), self.stores
        self._lock = threading.Lock()

    def create(self):
        self.ledger.init_consortium()
        for member in self.members:
            self._chain.client(member).register(member)
        for member in self.members[: len(self.members) // 2 + 1]:
            self._chain.client(member).issue("budget", self.members[0], BUDGET)
        with self.participant(self.members[0]) as me:
            return me.create_task(TASK, NETWORK, **self._fields())

    def _fields(self):
        case = self.case
        training = {"learning_rate": 0.05, "epochs": 2, "batch_size": 8}
        training |= {"algorithm": case["algorithm"]} if case["algorithm"] else {}
        training |= {"mu": 0.5} if case["algorithm"] == "fedprox" else {}
        training |= {"decay": 0.7} if case["decay"] else {}
        rule = {"rule": case["rule"]} | ({"heaviest": 2} if case["rule"] in WEIGHTED else {})
        rule |= {"norm": 0.1 if case["clipping"] else 50} if case["rule"] == "norm-bound" else {}
        fields = {
            "rounds": ROUNDS,
            "training": training,
            "aggregation": self.rule or rule,
            "sending": case["sending"],
            "bits": case["bits"],
            "guard": case["guard"],
            "server": {"step": case["server"]} | ({"learning_rate": 0.8} if case["server"] == "fedavg" else {}),
            "scoring": {"rule": case["scoring"]},
            "budget": 0 if case["scoring"] == "none" else BUDGET,
            "validators": self.members[:3],
            "k": len(self.members) - case["sampling"],
            "min_updates": len(self.members) - case["sampling"] if self.groups in (1, 3) else 3,
        }
        fields |= {"masking": {"groups": self.groups}} if self.groups else {"masking": False}
        fields |= {"own": ["dense_1/*"]} if case["own"] else {}
        return fields | ({"quantisation": {"bound": 2**20}} if case["clipping"] else {})

    def participant(self, member):
        signed = self._chain.client(member)._signed
        return Agreeing(
            member,
            FLLedger(self._connections[member], self._chain.events, patience=0, signed=signed),
            private=self._folder / member / "private",
            store=self.stores[member],
            others=self.others,
            worker=self._worker,
            on_step=lambda step, _, number: self._after(member, step, number),
            on_wait=lambda _: None,
        )

    def run(self):
        """Return each member's result."""
        stop = threading.Event()
        with ExitStack() as stack, ThreadPoolExecutor(len(self.members)) as pool:
            if self.case["line"]:
                port = stack.enter_context(relay(stack.enter_context(serving(self._folder)).server_port, self.line))
                self.others = {member: BlobStore(f"http://127.0.0.1:{port}/{member}/store") for member in self.members}
                stack.callback(setattr, self, "others", self.stores)
            jobs = [pool.submit(self._job, member, stop) for member in self.members]
            wait(jobs, 240, FIRST_EXCEPTION)
            stop.set()
            return [job.result() for job in jobs]

    def _job(self, member, stop):
        holdout = examples(self.members.index(member) + 12, 30)
        try:
            with self.participant(member) as me:
                return me.train(
                    TASK, self.data[member], holdout=holdout, rule=self.rule, stop=stop, accept="clipped-update"
                )
        except KilledError:
            return self._job(member, stop)

    def _after(self, member, step, number):
        if step == "trained":
            self.trained.append((member, number))
        if number == 1 and step == "trained" and self._happens("slow"):
            self.slow = member
            time.sleep(1.5 * patience.SILENCE_S)
        if number >= 2 and step == "journaled" and member in self.members[3:] and self._happens("absence"):
            self._close_without_one(number)
        elif number >= 2 and step == self._fatal and self._happens("restart"):
            raise KilledError
        elif number >= 2 and step == "trained" and self._happens("outage"):
            for connection in self._connections.values():
                connection.failures = 2

    def _happens(self, mishap):
        """Return True once for each mishap of the case."""
        with self._lock:
            is_due = mishap in self.mishaps
            self.mishaps.discard(mishap)
        return is_due

    def _close_without_one(self, number):
        """Do what the validators do when their patience has ended, so that the test need not wait for it."""
        round_ = self.ledger.round(TASK, number)
        wait_for(lambda: len(self.ledger.status(TASK).submitted) == len(round_.selected) - 1, 120)
        is_needed = round_.min_updates == len(round_.selected)
        for validator in round_.validators:
            self._chain.client(validator).vote(TASK, number, "abort" if is_needed else "close", 0)
        (self.ledger.abort if is_needed else self.ledger.seal)(TASK, number)


@pytest.fixture
def rounded(monkeypatch):
    """The newest update with 8 or 16 bits that each member has made, by the digest of the model it was trained from."""
    updates = {}

    def plain(result, **facts):
        blob = make_update(result, **facts)
        if facts["bits"] == 8:
            q = independent_round.unpacked(encode(blob)[-65:], 13)
            updates.setdefault(facts["base"], {})[facts["participant"]] = np.array(q) / 2 ** facts["f"]
        return blob

    def of(header, weighting, *others, make=NarrowUpdate.of):
        update = make(header, weighting, *others)
        steps = update.steps.flat() * 2.0 ** (np.repeat(update.shifts, np.diff(update.steps.layout.offsets)) - header.f)
        updates.setdefault(header.base, {})[header.participant] = steps * weighting.group / header.num_examples
        return update

    def full(role, round_, header, *others, make=MaskedRole._full_update):
        updates.setdefault(header.base, {})[header.participant] = None
        return make(role, round_, header, *others)

    monkeypatch.setattr("fabric_fl.jobs.roles.plain_trainer.make_update", plain)
    monkeypatch.setattr(NarrowUpdate, "of", of)
    monkeypatch.setattr(MaskedRole, "_full_update", full)
    return updates


@pytest.mark.parametrize("case", [*HARDEST, *(case for seed in SEEDS for case in covering(seed))], ids=name_of)
def test_a_task_gives_the_oracles_models_keeps_all_tokens_and_passes_the_audit(
    case, tmp_path, worker, monkeypatch, rounded
):
    monkeypatch.setattr("fabric_fl.jobs.retry._LOOK_S", 0)
    if case["slow"]:  # A member trains for longer than a silent one is waited for.
        monkeypatch.setattr(patience, "SILENCE_S", patience_s(3))
        monkeypatch.setattr(signs_of_life, "INTERVAL_S", patience.SILENCE_S / 18)
    trial = Trial(case, tmp_path, worker)
    task, ledger = trial.create(), trial.ledger
    assert options_of(task).items() <= case.items()  # The oracle would follow a task that has lost an option.

    results = trial.run()

    assert {result.number for result in results} == {ROUNDS}
    assert not trial.mishaps
    assert trial.slow in (None, *ledger.round(TASK, 1).set)
    assert bool(trial.line.down.breaks) == case["line"]
    oracle = Federation(task.to_json(), NETWORK.initial.tensors.flat(), trial.data)
    rounds = {round_.number: round_ for round_ in ledger.rounds(TASK)}
    with trial.participant(trial.members[0]) as me:
        for model in ledger.models(TASK)[1:]:
            trained = {member: number for member, number in trial.trained if rounds[number].j == model.j}
            sent, groups = set(rounds[model.round].set), rounds[model.round].groups
            summands = [group for group in groups or zip(trial.members) if sent.issuperset(group)]
            narrow = rounded.get(rounds[model.round].base)
            assert oracle.run_round(model.j, trained, summands, narrow) == set(model.included)
            np.testing.assert_allclose(me.model(TASK, model.j).tensors.flat(), oracle.w, atol=2e-5, rtol=0)
    assert oracle.has_clipped == case["clipping"] or case["guard"]  # The other unit can exceed a bound, too.
    assert oracle.has_left_out == (case["guard"] and not case["clipping"]) or case["absence"]

    settled = [round_.settlement.payments for round_ in ledger.scores(TASK).rounds]
    paid = {member: sum(payments.get(member, 0) for payments in settled) for member in trial.members}
    assert sum(paid.values()) > 0 or not task.scoring.is_cumulative
    returned = {task.sponsor: BUDGET - sum(paid.values())}
    assert {member: ledger.balance(member) - returned.get(member, 0) for member in paid} == paid
    for result in results:
        assert {member: score.payment for member, score in result.scores.items() if score.payment} == {
            member: tokens for member, tokens in paid.items() if tokens
        }

    reader = BlobReader(BlobStore(tmp_path / "auditor"), trial.stores)
    replay = replay_task(ledger, reader, TASK, tmp_path / "replay", rule=trial.rule)
    assert replay.identical, replay


def test_options_cover_all_that_the_contract_supports():
    known = {"algorithm": (None, *ALGORITHMS), "server": STEPS, "rule": ROBUST, "scoring": SCORING}
    assert {name: set(OPTIONS[name]) for name in known} == {name: set(values) for name, values in known.items()}


@pytest.mark.parametrize("pair", FORBIDDEN, ids=lambda pair: name_of(dict(pair)))
def test_each_forbidden_pair_of_options_is_rejected(pair, tmp_path, worker):
    with pytest.raises(FabricFLError, match=r"scaffold needs|FL-TASK-MASKING|choose bits|the guard|masking hides"):
        Trial(PLAINEST | dict(pair), tmp_path, worker).create()


def test_scaffold_oracle_reaches_the_pooled_optimum_with_unequal_sizes_clipping_and_sampling():
    """The oracle follows the manual where it differs from the paper, so this checks what the manual claims."""
    data = {str(site): examples(site, size) for site, size in enumerate(UNEQUAL)}
    x, y = (np.concatenate(parts) for parts in zip(*data.values(), strict=True))
    slopes = {}
    for algorithm in (None, "scaffold"):
        task = {
            "id": TASK,
            "training": {"algorithm": algorithm, "learning_rate": 0.02, "epochs": 5, "batch_size": 16, "decay": 0.997},
            "server": {"step": "fedavg", "learning_rate": 1},
            "aggregation": {"rule": "norm-bound", "norm": 0.3},
            "quantisation": {"f": 24, "bound": 2**30},
        }
        oracle, draw = Federation(task, NETWORK.initial.tensors.flat(), data), random.Random(0)
        for j in range(1, 601):
            selected = draw.sample(list(data), 4)
            oracle.run_round(j, dict.fromkeys(selected, j), list(zip(selected)))
        assert oracle.has_clipped
        slopes[algorithm] = np.linalg.norm(gradient(oracle.w, x, y))

    assert slopes["scaffold"] < 0.1 * slopes[None], slopes
