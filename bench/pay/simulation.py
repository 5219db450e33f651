"""Simulate a consortium in one process, with real training, aggregation, scoring and contract, all in memory."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np

from bench.pay.data import Examples, Problem
from fabric_fl.aggregation import (
    AggregationResult,
    BlobFile,
    ModelBlob,
    RoundInputs,
    Tensors,
    UpdateInput,
    aggregate,
    read_model,
    write,
)
from fabric_fl.learning import NumpyTrainer, TrainingTask, TrainResult, make_update, training_seed
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.scoring import Scores, score_gains
from fl_chaincode import hashes
from fl_chaincode.records import Task

TASK = "task"
BUDGET = 10**9  # large, so that rounding is negligible
NONCE = "0" * 64
F, BOUND = 24, 2**30


@dataclass
class View:
    """The information from which a simulated attacker can forge its update in a round.

    Attributes:
        model: The model from which the round starts.
        honest: The updates that other members have already made in this round. Only omniscient attackers use them.
        train: Function that trains honestly on the attacker's data, and returns the update.
    """

    model: ModelBlob
    honest: Mapping[str, Tensors]
    train: Callable[[], Tensors]


Send = Callable[[View], Tensors]


@dataclass
class Member:
    """A simulated organisation, honest or not.

    Attributes:
        data: Its examples. A fifth is held out for scoring, and it trains on the rest.
        spoil: A function that corrupts its training data.
        send: A function that forges its update; None if it trains honestly.
        claimed: The factor by which it overstates its number of examples.
    """

    data: Examples
    send: Send | None = None
    spoil: Callable[[Examples], Examples] = field(default=lambda data: data)
    claimed: int = 1


@dataclass(frozen=True)
class Outcome:
    """How a task ended.

    Attributes:
        pay: Each organisation's payment; 1 is an equal share of the reward budget.
        model: The final model.
    """

    pay: tuple[float, ...]
    model: ModelBlob


def specification(names: list[str], rounds: int, model: Mapping[str, Any], scoring: str = "merit") -> dict[str, Any]:
    """Return the specification of a simulated task in which every organisation is both a trainer and a validator.

    The whole reward budget pays for training, and none of it for validating.
    """
    return {
        "schema": 1,
        "id": TASK,
        "trainers": names,
        "validators": names,
        "q": len(names) // 2 + 1,
        "k": len(names),
        "min_updates": len(names),
        "rounds": rounds,
        "patience_s": 1,
        "model": model,
        "training": {"optimizer": "sgd", "learning_rate": "0.1", "epochs": 2, "batch_size": 16},
        "server": {"step": "fedavg", "learning_rate": "1"},
        "quantisation": {"f": F, "bound": BOUND},
        "max_examples": 100_000,
        "aggregation": {"rule": "none"},
        "scoring": {"rule": scoring, "checking_percent": 0, "cap_percent": 200},
        "budget": BUDGET,
        "horizon_rounds": rounds,
    }


def simulate(
    problem: Problem, members: Sequence[Member], *, rounds: int, seed: int, rule: Mapping[str, str | int] | None = None
) -> Outcome:
    """Run a task in which all members train, validate and score; return their payments and the final model."""
    with scratch_folder() as folder:
        return _Consortium(problem, members, rounds, seed, rule or {"rule": "none"}, Path(folder)).run()


def scratch_folder() -> tempfile.TemporaryDirectory[str]:
    """Return a temporary folder, if possible in memory, because thousands of small files need no disk."""
    shm = Path("/dev/shm")
    return tempfile.TemporaryDirectory(dir=shm if shm.is_dir() else None, prefix="fabric-fl-pay-")


class _Consortium:
    """The simulated organisations of one task on an in-memory ledger."""

    def __init__(
        self,
        problem: Problem,
        members: Sequence[Member],
        rounds: int,
        seed: int,
        rule: Mapping[str, str | int],
        folder: Path,
    ) -> None:
        self._members = {f"Org{number:02}MSP": member for number, member in enumerate(members, start=1)}
        self._folder = folder
        self._seed = seed
        names = list(self._members)
        chain = MemoryLedger(names)
        self._ledgers = {name: chain.client(name) for name in names}
        self._initial = write(problem.model.initial, folder / "initial")
        self._task = self._create_task(problem, names, rounds, rule)
        self._training = TrainingTask.from_spec(self._task)
        self._trainers = {
            name: _trainer_for_member(member, np.random.default_rng([seed, index]))
            for index, (name, member) in enumerate(self._members.items())
        }

    @property
    def _sponsor(self) -> FLLedger:
        """The ledger client of the first organisation, which creates and funds the task."""
        return next(iter(self._ledgers.values()))

    def _create_task(self, problem: Problem, names: list[str], rounds: int, rule: Mapping[str, str | int]) -> Task:
        """Register the organisations, issue the reward budget, and create the task on the in-memory ledger."""
        self._sponsor.init_consortium()
        for name, ledger in self._ledgers.items():
            ledger.register(name)
            ledger.issue("budget", names[0], BUDGET)
        fields = specification(names, rounds, problem.model.to_spec(self._initial)) | {"aggregation": dict(rule)}
        return self._sponsor.create_task(fields, [entry.id for entry in self._sponsor.entries(names[0])])

    def run(self) -> Outcome:
        """Train, aggregate, score and settle every round of the task; return the payments and the final model."""
        model, state = self._initial, None
        last: dict[str, UpdateInput] = {}
        openings: dict[str, dict[str, Any]] = {}
        for number in range(1, self._task.rounds + 1):
            base = self._sponsor.round(TASK, number).base
            made = self._updates(number, model)
            updates = self._publish_updates(number, base, made)
            folder = self._folder / f"round-{number}"
            inputs = RoundInputs(
                task=TASK,
                round=number,
                attempt=1,
                base=base,
                model=model,
                state=state,
                updates=updates,
                f=F,
                bound=BOUND,
                max_examples=self._task.max_examples,
                server=self._task.server.to_json(),
                rule=self._task.aggregation.to_json(),
            )
            result = aggregate(inputs, folder)
            openings = self._attest(number, inputs, result, list(last.values()), openings)
            self._sponsor.commit(TASK, number, result.aggregate)
            last = {update.participant: update for update in updates if update.participant in result.included}
            model, state = result.model, result.state
        for name, opening in openings.items():
            self._ledgers[name].open_scores(TASK, opening.pop("round"), **opening)
        self._sponsor.settle(TASK, self._task.rounds)
        paid = self._sponsor.scores(TASK).participants
        return Outcome(tuple(len(paid) * paid[name].paid / BUDGET for name in self._members), _read_model_file(model))

    def _updates(self, number: int, file: BlobFile) -> dict[str, Tensors]:
        """Return each member's update. Honest members train first, so that attackers can see their updates."""
        model, sent = _read_model_file(file), {}
        for honest in (True, False):
            for name, member in self._members.items():
                if (member.send is None) is not honest:
                    continue

                def train(name: str = name) -> Tensors:
                    seed = training_seed(f"{TASK}-{self._seed}", number, name)
                    return self._trainers[name].train(self._training, model, seed).delta

                sent[name] = member.send(View(model, dict(sent), train)) if member.send else train()
        return {name: sent[name] for name in self._members}

    def _publish_updates(self, number: int, base: str, made: Mapping[str, Tensors]) -> tuple[UpdateInput, ...]:
        """Write each member's update to a file, commit to and reveal it on the ledger, and return the update files."""
        folder = self._folder / f"round-{number}"
        folder.mkdir()
        updates = []
        for name, delta in made.items():
            member = self._members[name]
            result = TrainResult(delta, member.claimed * len(member.data.y))
            about = {"task": TASK, "round": number, "participant": name, "base": base, "f": F, "bound": BOUND}
            file = write(make_update(result, **about, rule=self._task.aggregation.to_json()), folder / name)
            updates.append(UpdateInput(name, file.path, file.digest, file.size, result.num_examples))
            commitment = hashes.update_commitment(TASK, number, name, base, result.num_examples, file.digest, NONCE)
            self._ledgers[name].submit_update(TASK, number, commitment)
        for update in updates:
            facts = {"digest": update.digest, "size": update.size, "num_examples": update.num_examples, "nonce": NONCE}
            self._ledgers[update.participant].reveal_update(TASK, number, **facts)
        return tuple(updates)

    def _attest(
        self,
        number: int,
        inputs: RoundInputs,
        result: AggregationResult,
        last: Sequence[UpdateInput],
        openings: Mapping[str, dict[str, Any]],
    ) -> dict[str, dict[str, Any]]:
        """Let every member, as a validator, score the round's updates and confirm the aggregated model on the ledger.

        Scores are published by commit-reveal: each attestation has a hash of this round's scores, and reveals the last
        round's (`openings`). Return this round's scores by member, to be revealed with the next attestation.
        """
        earlier = [(update,) for update in last]
        opened = {}
        for name, ledger in self._ledgers.items():
            scored = self._score_updates(name, inputs, result, earlier)
            opened[name] = {"round": number, "nonce": NONCE, **scored.to_record()}
            attestation = {
                "attempt": 1,
                "version": 1,
                "result": result.result,
                "included": list(result.included),
                "refused": dict(result.refused),
                "model": result.model.digest,
                "state": result.state.digest,
                "fetched": sorted({update.digest for update in inputs.updates}),
                "proof": result.proof(TASK, number, 1, name),
                "score_commitment": hashes.score_commitment(TASK, number, name, NONCE, **scored.to_record()),
                "openings": [openings[name]] if openings else [],
            }
            ledger.attest(TASK, number, attestation)
        return opened

    def _score_updates(
        self, name: str, inputs: RoundInputs, result: AggregationResult, earlier: Sequence[tuple[UpdateInput]]
    ) -> Scores:
        """Score a round's updates on the held-out data of the validator `name`.

        Each update gets two scores, as under the scoring rule named `merit`: how much it lowers the loss, and how much
        its novel component does. That component is what remains after projecting out the previous round's updates
        (`earlier`) and the model's weights.
        """
        trainer, training = self._trainers[name], self._training
        return score_gains(
            inputs,
            result,
            earlier,
            lambda model: trainer.evaluate(training, model),
            lambda model: trainer.holdout_gradient(training, model),
            merit=True,
        )


def _trainer_for_member(member: Member, random: np.random.Generator) -> NumpyTrainer:
    """Build a member's trainer: hold out a fifth of its examples, and apply its data corruption to the rest."""
    order, count = random.permutation(len(member.data.y)), len(member.data.y) // 5
    return NumpyTrainer(member.spoil(member.data.take(order[count:])), holdout=member.data.take(order[:count]))


def _read_model_file(file: BlobFile) -> ModelBlob:
    """Read a model's weights from a file, and verify the file's digest and size."""
    return read_model(file.path, file.digest, file.size)
