"""Time complete rounds, phase by phase, with a separate process for each organisation."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median
from typing import Any

from bench.child import Child
from bench.workload import EXAMPLES, ORGANISATIONS, TRAINING
from fabric_fl import network
from fabric_fl.blobs import BlobStore
from fabric_fl.ledger import FLLedger
from fabric_fl.network import Consortium
from fabric_fl.network.consortium import Batch
from hlf.gateway import connect

WARM_UP = 2  # rounds in which TensorFlow compiles and connections open

ALL, QUORUM, ONE = "all", "a quorum", "one"

# Each phase ends when so many organisations have taken the step. All must submit and reveal; a quorum commits.
PHASES = {
    "train": ("trained", ALL),
    "journal": ("journaled", ALL),
    "submit": ("submitted", ALL),
    "reveal": ("revealed", ALL),
    "aggregate": ("aggregated", QUORUM),  # what others published is fetched in the same pass
    "score": ("scored", QUORUM),
    "attest": ("attested", QUORUM),
    "commit": ("committed", ONE),
}

Steps = Sequence[tuple[str, int, float]]


@dataclass(frozen=True)
class Timing:
    """The durations of the rounds after the warm-up.

    Attributes:
        seconds: The duration of each round, from one commit to the next.
        phases: Median seconds of each phase; together about the median round.
    """

    seconds: tuple[float, ...]
    phases: Mapping[str, float]


class Organisations:
    """A running benchmark network with one training process per organisation, on which tasks can be run and timed."""

    def __init__(self, ledger: FLLedger, store: BlobStore, children: Sequence[Child]) -> None:
        self.ledger = ledger
        self.store = store
        self._children = children

    def run(self, task: str, model: Mapping[str, Any], blob: Path, rounds: int, *, scoring: str = "none") -> Timing:
        """Run a training task on the benchmark network, and return the durations of its rounds and their phases.

        Raises:
            RuntimeError: The organisations did not end with the same model.
        """
        self.store.put(blob, model["initial"])
        self.ledger.create_task(specification(task, model, rounds, len(self._children), scoring))
        for child in self._children:
            child.send(task=task)
        answers = [child.receive() for child in self._children]
        if {answer["digest"] for answer in answers} != {self.ledger.latest_model(task).digest}:
            raise RuntimeError(f"the organisations ended {task} with different models")
        return timing([answer["steps"] for answer in answers], rounds)


@contextmanager
def organisations(home: Path) -> Iterator[Organisations]:
    """Start devnet in the folder `home`, and a training process for each organisation on it."""
    consortium = replace(Consortium.default(ORGANISATIONS).on_free_ports(), batch=Batch(timeout_ms=0))
    try:
        running = network.up(consortium, home=home, engine="devnet")
        with ExitStack() as stack:
            children = [
                stack.enter_context(Child("bench.organisation", str(folder), str(index), str(ORGANISATIONS)))
                for index, folder in enumerate(running.profiles())
            ]
            ledgers = []
            for number, folder in enumerate(running.profiles(), start=1):
                gateway = stack.enter_context(connect(folder))
                ledgers.append(FLLedger.on(gateway.network(running.consortium.channel)))
                ledgers[-1].register(f"Organisation {number}")
            for child in children:
                child.receive()
            yield Organisations(ledgers[0], BlobStore(running.profiles()[0] / "blobs"), children)
    finally:
        network.down(home, wipe=True)


def specification(task: str, model: Mapping[str, Any], rounds: int, count: int, scoring: str) -> dict[str, Any]:
    """Return the benchmark's task specification, in which all `count` organisations train and validate."""
    members = [f"Org{number}MSP" for number in range(1, count + 1)]
    return {
        "schema": 1,
        "id": task,
        "trainers": members,
        "validators": members,
        "q": count // 2 + 1,
        "k": count,
        "min_updates": count,
        "rounds": rounds,
        "patience_s": 120,
        "model": dict(model),
        "training": TRAINING,
        "server": {"step": "fedavg", "learning_rate": "1"},
        "quantisation": {"f": 24, "bound": 2**30},
        "max_examples": EXAMPLES,
        "aggregation": {"rule": "none"},
        "scoring": {"rule": scoring, "cap_percent": 200}
        | ({"checking_percent": 25} if scoring in ("standing", "merit") else {}),
        "sending": "sealed",
        "budget": 0,
        "horizon_rounds": rounds,
    }


def timing(organisations: Sequence[Steps], rounds: int) -> Timing:
    """Compute the durations of rounds and phases from the step times that the organisations recorded."""
    ends = {number: _time_step_reached(organisations, "committed", 1, number) for number in range(1, rounds + 1)}
    measured = range(WARM_UP + 1, rounds + 1)
    counts = {ALL: len(organisations), QUORUM: len(organisations) // 2 + 1, ONE: 1}
    lengths: dict[str, list[float]] = {phase: [] for phase in PHASES}
    for number in measured:
        before = ends[number - 1]
        for phase, (step, who) in PHASES.items():
            reached = _time_step_reached(organisations, step, counts[who], number)
            if reached is not None:
                lengths[phase].append(max(0.0, reached - before))
                before = max(before, reached)
    return Timing(
        tuple(ends[number] - ends[number - 1] for number in measured),
        {phase: median(waits) for phase, waits in lengths.items() if waits},
    )


def _time_step_reached(organisations: Sequence[Steps], step: str, count: int, number: int) -> float | None:
    """Return when the `count`-th organisation reached a step of round `number`; None if fewer organisations did.

    `organisations` has each organisation's log of (step, round, time). `step` is a name in it, such as "committed".
    """
    moments = []
    for steps in organisations:
        own = [moment for name, of, moment in steps if name == step and of == number]
        moments += own[:1]
    return sorted(moments)[count - 1] if len(moments) >= count else None
