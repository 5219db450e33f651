"""Benchmark the bytes that 64 training organisations fetch in a round, with seven validators and with 64."""

from __future__ import annotations

import os
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from bench.contract_calls import specification
from bench.results import Result
from bench.usage import peak_memory, processor_seconds
from fabric_fl import Participant
from fabric_fl.aggregation import AggregationWorker, write
from fabric_fl.blobs import BlobStore
from fabric_fl.jobs import runner
from fabric_fl.learning import ModelDescription, NumpyTrainer, describe_mlp
from fabric_fl.ledger import FLLedger
from fabric_fl.tasks.validator_draw import drawn_validators
from fabric_fl.testing import Network
from hlf.gateway import Timeouts, connect

ORGANISATIONS = 64
DRAWN_VALIDATORS = 7  # validators that are drawn among many organisations
ENDORSING = 3
ROUNDS = 1
FEATURES = 500
PATIENCE_S = 3600
_LOOK_S = 20.0  # Events wake the 64 organisations, so they need not poll often.


class CountingStore(BlobStore):
    """A blob store that counts the bytes that it has fetched from other organisations."""

    fetched = 0

    def copy_from(self, other: BlobStore, digest: str, size: int, *, durable: bool = True) -> None:
        """Copy a blob from another store, and add its size to the count of fetched bytes."""
        super().copy_from(other, digest, size, durable=durable)
        self.fetched += size

    def adopt(self, path: Path, digest: str, *, durable: bool = True) -> None:
        """Add a file to the blob store, and count its bytes as fetched if it came from another organisation.

        Only an organisation's own files are synced to disk (`durable`), so any other file counts as fetched.
        """
        self.fetched += 0 if durable else path.stat().st_size  # Only its own blobs are made durable.
        super().adopt(path, digest, durable=durable)


def measure(count: int = ORGANISATIONS) -> list[Result]:
    """Run a task with each number of validators, and count the bytes that all organisations fetched."""
    with _organisations(count) as run:
        results = []
        for task, validators in (("few", DRAWN_VALIDATORS), ("all", count)):
            taken = run(task, validators)
            name = f"fetched in a round by {validators} validators"
            results.append(Result(name, taken.fetched / 1e6, unit="MB", note=taken.note))
    return results


def round_of(count: int) -> list[Result]:
    """Return one training round's CPU time per organisation, on a development network of `count` organisations.

    The result's note also gives the bytes fetched and the memory used per organisation.
    """
    with _organisations(count) as run:
        run("warm", min(count, DRAWN_VALIDATORS))
        taken = run("measured", min(count, DRAWN_VALIDATORS))
    name = f"devnet: processor time of a round for each of {count} organisations"
    each = f"{taken.fetched / count / 1e6:.2f} MB fetched by each, {taken.peak / count / 1e6:.0f} MB of memory"
    return [Result(name, 1000 * taken.processor / count, unit="ms", note=f"{taken.note}; {each}")]


@dataclass(frozen=True)
class RoundUsage:
    """The resources that one round used, over all organisations.

    Attributes:
        fetched: Bytes that the organisations fetched from each other.
        processor: Seconds of processor time, devnet's included.
        peak: Peak memory of their shared process, in bytes.
        note: A description of the trainers, the validators and the model's size.
    """

    fetched: float
    processor: float
    peak: int
    note: str


@contextmanager
def _organisations(count: int) -> Iterator[Callable[[str, int], RoundUsage]]:
    """Start `count` organisations in this process, and yield a function `run(task, number of validators)`."""
    runner.POLL_S = _LOOK_S
    described = describe_mlp([FEATURES, 50, 1])
    with ExitStack() as resources:
        folder = Path(resources.enter_context(tempfile.TemporaryDirectory(prefix="fabric-fl-bench-")))
        network = resources.enter_context(Network(count, endorsing=min(ENDORSING, count), command=None, time_limit=600))
        worker = resources.enter_context(AggregationWorker())
        stores = {msp_id: CountingStore(folder / msp_id / "blobs") for msp_id in network.msp_ids}
        participants = []
        for number, (folder_name, msp_id) in enumerate(zip(network.names, network.msp_ids, strict=True)):
            patient = Timeouts(evaluate=600, endorse=600, submit=600, commit_status=600)
            gateway = resources.enter_context(connect(network.organization(folder_name), timeouts=patient))
            ledger = FLLedger.on(gateway.network(network.channel))
            if not participants:
                ledger.init_consortium()
            ledger.register(folder_name)
            random = np.random.default_rng(number)
            trainer = NumpyTrainer((random.normal(size=(50, FEATURES)), random.integers(0, 2, 50)))
            others = {other: store for other, store in stores.items() if other != msp_id}
            private = folder / msp_id / "private"
            participants.append(
                Participant(
                    msp_id, ledger, private=private, store=stores[msp_id], others=others, trainer=trainer, worker=worker
                )
            )

        def run(task: str, validators: int) -> RoundUsage:
            chosen = (
                network.msp_ids if validators == count else drawn_validators(task, network.msp_ids, network.msp_ids)
            )
            before = processor_seconds(os.getpid())
            seconds, moved = _run_task(task, chosen, participants, stores, described, folder)
            taken = processor_seconds(os.getpid()) - before
            note = f"{count} trainers, {len(chosen)} validators, a model of {_size(described, folder) / 1e3:.0f} kB"
            print(f"{note}: {moved / 1e6:.1f} MB and {seconds:.0f} s a round", file=sys.stderr, flush=True)
            return RoundUsage(moved, taken, peak_memory(), note)

        yield run


def _size(described: ModelDescription, folder: Path) -> int:
    """Write a model's initial weights to a file in `folder`, and return its size in bytes."""
    return write(described.initial, folder / "initial.safetensors").size


def _run_task(
    task: str,
    validators: Sequence[str],
    participants: Sequence[Participant],
    stores: dict[str, CountingStore],
    described: ModelDescription,
    folder: Path,
) -> tuple[float, float]:
    """Run a task with each participant in a thread, and return the mean seconds and fetched bytes per round."""
    file = write(described.initial, folder / "initial.safetensors")
    sponsor = participants[0]
    stores[sponsor.msp_id].put(file.path, file.digest)
    trainers = [participant.msp_id for participant in participants]
    spec = specification(
        task,
        trainers,
        validators,
        min_updates=len(trainers),
        rounds=ROUNDS,
        patience_s=PATIENCE_S,
        model=described.to_spec(file),
        training={"optimizer": "sgd", "learning_rate": "0.1", "epochs": 1, "batch_size": 50},
        quantisation={"f": 24, "bound": 2**30},
        scoring={"rule": "none"},
        horizon_rounds=ROUNDS,
    )
    sponsor.ledger.create_task(spec)
    before, began = sum(store.fetched for store in stores.values()), time.monotonic()
    failures: list[BaseException] = []

    def take_part(participant: Participant) -> None:
        try:
            participant.run(task)
        except BaseException as error:
            failures.append(error)
            raise

    threads = [threading.Thread(target=take_part, args=(participant,), daemon=True) for participant in participants]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        raise failures[0]
    moved = sum(store.fetched for store in stores.values()) - before
    return (time.monotonic() - began) / ROUNDS, moved / ROUNDS
