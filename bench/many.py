"""Benchmark a round of many organisations: what it costs, and the bytes that they fetch.

`python -m bench.many fabric 10` measures a scored round of a tiny model, in which ten organisations train.
With `--beside`, other checkouts or commits take turns with this one. `python -m bench "many organisations"` counts the
bytes that 64 organisations fetch, with seven validators and with 64.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import islice
from pathlib import Path
from statistics import median
from typing import NamedTuple

import numpy as np

from bench import costs, results
from bench.child import Child, python_path
from bench.contract_calls import specification
from bench.growth import has_fabric
from bench.results import ROOT, Result, markdown_table
from bench.usage import processor_seconds
from fabric_fl import Participant
from fabric_fl.aggregation import AggregationWorker, write
from fabric_fl.blobs import BlobStore
from fabric_fl.jobs import runner
from fabric_fl.learning import ModelDescription, NumpyTrainer, describe_mlp
from fabric_fl.ledger import FLLedger
from fabric_fl.network.directory import Home
from fabric_fl.network.runner import runner_of
from fabric_fl.tasks.validator_draw import drawn_validators
from fabric_fl.testing import Network
from hlf.gateway import ChaincodeEvent, Timeouts, connect
from hlf.gateway import Network as Channel
from hlf.protoutil.transactions import unpack_envelope, unpack_transaction

ORGANISATIONS = 64
DRAWN_VALIDATORS = 7  # validators that are drawn among many organisations
ENDORSING = 3
ROUNDS = 1
FEATURES = 500
PATIENCE_S = 3600
_LOOK_S = 20.0  # Events wake the 64 organisations, so they need not poll often.
_COMMIT = "rounds:Commit"
_PROGRAMS = {"peer": "peers", "fl-": "contracts", "orderer": "orderer", "devnet": "devnet"}
"""The columns of processor time, by the start of a program's name in `network status`."""

Cost = Mapping[str, float]
"""The figures of a mean round, by name: those of `costs.FIGURES`, and the processor seconds of each kind of program."""


class _Mark(NamedTuple):
    """The block in which a round was committed, and the seconds that had passed or been used by then."""

    block: int
    seconds: Mapping[str, float]


def round_cost(engine: str, count: int, block_ms: int, rounds: int, checkout: Path = ROOT) -> Cost:
    """Run a scored task with a checkout's fabric-fl, and return the mean cost of the `rounds` rounds after the first.

    A round lasts from one commit to the next. This process only watches, and its own processor time is not counted.
    """
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="fabric-fl-bench-")))
        (folder / "bench").symlink_to(ROOT / "bench")  # The child finds nothing else of this checkout here.
        arguments = (engine, str(count), str(block_ms), str(rounds + 1))
        environment = os.environ | python_path(checkout)
        jobs = stack.enter_context(Child("bench.scored_task", *arguments, folder=folder, environment=environment))
        started = jobs.receive()
        if Path(started["package"]).parent != checkout:
            raise RuntimeError(f"the task would run with {started['package']}, and not with {checkout}")
        profile = Path(started["profile"])
        with connect(profile) as gateway, ThreadPoolExecutor(1) as pool:
            channel = gateway.network("fl")
            with channel.chaincode_events("fl", start_block=channel.height()) as events:
                marking = pool.submit(_marks, events, (1, rounds + 1), _programs(profile.parent, jobs.pid))
                jobs.ask()
                first, last = marking.result(timeout=60)
            sent = _transactions(channel, first.block + 1, last.block)
        jobs.ask()
    totals = {name: seconds - first.seconds[name] for name, seconds in last.seconds.items()} | sent
    return {name: total / rounds for name, total in totals.items()}


def _programs(home: Path, jobs: int) -> dict[str, list[int]]:
    """Return the IDs of the jobs' process and of a network's processes, by the kind of program."""
    pids = {"jobs": [jobs]}
    for process in runner_of(Home.at(home)).processes():
        kind = next((kind for start, kind in _PROGRAMS.items() if process.name.startswith(start)), "others")
        pids.setdefault("others" if process.name.endswith("-ca") else kind, []).append(process.pid)
    return pids


def _marks(events: Iterable[ChaincodeEvent], numbers: Sequence[int], pids: Mapping[str, Sequence[int]]) -> list[_Mark]:
    """Wait for the commit of each of these rounds, and read the clock and the programs' processor time at each."""
    commits, marks = (event for event in events if event.event_name == _COMMIT), []
    for number in numbers:
        block = next(event.block_number for event in commits if json.loads(event.payload)["round"] == number)
        now, used = time.monotonic(), {kind: processor_seconds(*own) for kind, own in pids.items()}
        marks.append(_Mark(block, {costs.TIME: now, costs.PROCESSOR: sum(used.values()), **used}))
    return marks


def _transactions(channel: Channel, first: int, last: int) -> dict[str, float]:
    """Count the size and transactions of the blocks `first` to `last`, and the commit transactions after round 1.

    Invalid transactions and copies count, too. A commit that loses a race can be in a block after `last`.
    """
    counts = dict.fromkeys((costs.TRANSACTIONS, costs.COMMITS, costs.BLOCKS), 0.0)
    with channel.block_events(start_block=first) as blocks:
        for block in islice(blocks, channel.height() - first):
            if block.header.number <= last:
                counts[costs.BLOCKS] += block.ByteSize() / 1000
            for envelope in block.data.data:
                function, *arguments = unpack_transaction(unpack_envelope(envelope).payload.data).spec.input.args
                counts[costs.TRANSACTIONS] += block.header.number <= last
                counts[costs.COMMITS] += function.decode() == _COMMIT and int(arguments[1]) > 1
    return counts


def comparison(measured: Mapping[str, Sequence[Cost]]) -> str:
    """Return a Markdown table of each checkout's median costs, with its times divided by the last checkout's."""
    medians = [_medians(runs) for runs in measured.values()]
    rows = {}
    for name in dict.fromkeys(name for own in medians for name in own):
        each = ([run.get(name, 0) for run in runs] for runs in measured.values())
        label = name if name in costs.FIGURES else f"of this, {name}"
        rows[label] = [f"{median(values):.2f} ({min(values):.2f} to {max(values):.2f})" for values in each]
    for name in (costs.TIME, costs.PROCESSOR) if len(medians) > 1 else ():
        rows[f"{name} ÷ the last column's"] = [f"{own[name] / medians[-1][name]:.2f}" for own in medians]
    return markdown_table(("a round", *measured), ((label, *cells) for label, cells in rows.items()))


def _medians(runs: Sequence[Cost]) -> Cost:
    return {name: median(run[name] for run in runs) for name in runs[0]}


@contextmanager
def _checkout(name: str) -> Iterator[Path]:
    """Yield the folder of this name, or else a temporary folder with the packages of this commit of the repository."""
    if (Path(name) / "fabric_fl").is_dir():
        yield Path(name).resolve()
        return
    command = ["git", "archive", "--end-of-options", name, "fabric_fl", "hlf", "chaincode", "device"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        raise SystemExit(
            f"{name} is neither a checkout of fabric-fl nor one of its commits. Give a folder or a commit."
        )
    with tempfile.TemporaryDirectory(prefix="fabric-fl-commit-") as folder:
        subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
        yield Path(folder).resolve()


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
        measured = []
        for task, validators in (("few", DRAWN_VALIDATORS), ("all", count)):
            fetched, note = run(task, validators)
            measured.append(
                Result(f"fetched in a round by {validators} validators", fetched / 1e6, unit="MB", note=note)
            )
    return measured


@contextmanager
def _organisations(count: int) -> Iterator[Callable[[str, int], tuple[float, str]]]:
    """Start `count` organisations in this process, and yield a function `run(task, number of validators)`.

    That function returns the bytes that all fetched in a round, and a description of the task.
    """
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

        def run(task: str, validators: int) -> tuple[float, str]:
            chosen = (
                network.msp_ids if validators == count else drawn_validators(task, network.msp_ids, network.msp_ids)
            )
            seconds, moved = _run_task(task, chosen, participants, stores, described, folder)
            note = f"{count} trainers, {len(chosen)} validators, a model of {_size(described, folder) / 1e3:.0f} kB"
            print(f"{note}: {moved / 1e6:.1f} MB and {seconds:.0f} s a round", file=sys.stderr, flush=True)
            return moved, note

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


def main() -> None:
    """Measure a round's cost with each checkout in turn, and print the medians with their ranges."""
    parser = _parser()
    given = parser.parse_args()
    if min(given.organisations, given.rounds, given.times) < 1 or given.block_ms < 0:
        parser.error("give at least one organisation, round and run, and no negative --block-ms")
    if given.save and (given.rounds, given.times) != (costs.ROUNDS, costs.TIMES):
        parser.error("the manual shows only runs of the full size; leave out --save, or --rounds and --times")
    if given.engine == "fabric" and not has_fabric():
        parser.error("Fabric's peer is not on PATH or in FABRIC_BIN")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # Clean up as after Ctrl-C.
    with ExitStack() as stack:
        checkouts = {"this checkout": ROOT} | {name: stack.enter_context(_checkout(name)) for name in given.beside}
        measured: dict[str, list[Cost]] = {name: [] for name in checkouts}
        for turn in range(given.times):  # In turns, because a machine's speed drifts.
            for name, folder in checkouts.items():
                print(f"measuring {name}, {turn + 1} of {given.times} …", file=sys.stderr, flush=True)
                cost = round_cost(given.engine, given.organisations, given.block_ms, given.rounds, folder)
                measured[name].append(cost)
    print(comparison(measured))
    if given.save:
        part, medians = (
            costs.part_name(given.engine, given.organisations, given.block_ms),
            _medians(measured["this checkout"]),
        )
        results.save(part, [Result(f"{part}: {name}", value) for name, value in medians.items()])
        results.write_costs()


def _parser() -> argparse.ArgumentParser:
    """Return the argument parser of `python -m bench.many`."""
    parser = argparse.ArgumentParser(prog="python -m bench.many", description="Measure the cost of a scored round.")
    add = parser.add_argument
    add("engine", choices=costs.ENGINES)
    add("organisations", type=int, help="all train, and at most seven validate")
    add("--block-ms", type=int, default=0, metavar="MS", help="the batch timeout (default: a local network's)")
    add("--beside", nargs="+", default=[], metavar="CHECKOUT", help="folders or commits to measure, too")
    add("--save", action="store_true", help="write this checkout's figures into results.json and the manual")
    add("--rounds", type=int, default=costs.ROUNDS, help="rounds after the first (default: %(default)s)")
    add("--times", type=int, default=costs.TIMES, help="runs of each checkout (default: %(default)s)")
    return parser


if __name__ == "__main__":
    main()
