"""Run a task with each organisation and network node as a process, so that tests can kill any of them."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import devnet_tasks
from organisations import ORGANISATIONS, task_specification, trainer
from soaking import SOAKING
from waiting import wait_for

from fabric_fl import Participant
from fabric_fl.blobs import BlobStore
from fabric_fl.ledger import FLLedger
from fabric_fl.network import lifecycle
from fabric_fl.network.consortium import Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.runner import runner_of
from hlf.gateway import connect
from hlf.profile import ConnectionProfile

PROGRAM = Path(__file__).with_name("organisation_process.py")


class Network:
    """A network of three organisations and the processes that a test starts on it."""

    def __init__(self, home: Path, ledgers: dict[str, FLLedger], folders: list[Path]) -> None:
        self.home = home
        self.ledgers = ledgers
        self.folders = folders
        self.processes: list[subprocess.Popen[str]] = []

    def create_task(self, task: str, **changes: Any) -> None:
        store = BlobStore(ConnectionProfile.load(self.folders[0]).participant.store)
        spec = task_specification(self.home, store, id=task, rounds=2, k=3, min_updates=3, patience_s=30, budget=0)
        spec["scoring"] = {"rule": "leave-one-out", "cap_percent": 200}
        spec |= changes
        creator = self.ledgers["Org1MSP"]
        creator.create_task(spec, [entry.id for entry in creator.entries("Org1MSP")] if spec["budget"] else ())
        for ledger in self.ledgers.values():  # another organisation's peer has the block a little later
            wait_for(lambda ledger=ledger: any(created.id == task for created in ledger.tasks()), 30)

    def wait_for_peers(self) -> None:
        """Wait until every organisation's peer has the blocks that any of them has now."""
        with ExitStack() as gateways:
            channels = [gateways.enter_context(connect(folder)).network("fl") for folder in self.folders]
            highest = max(channel.height() for channel in channels)
            wait_for(lambda: all(channel.height() >= highest for channel in channels), 30)

    def start(self, index: int, task: str, *fatal: str, trains_s: int = 0) -> subprocess.Popen[str]:
        command = [sys.executable, str(PROGRAM), str(self.folders[index]), str(index), task, *fatal]
        environment = os.environ | {"TRAINS_S": str(trains_s)}
        process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.processes.append(process)
        return process

    @contextmanager
    def others_in_threads(self, task: str) -> Iterator[None]:
        """Let the first and the third organisation take part to the end, in threads, which start faster."""
        stop = threading.Event()

        def take_part(index: int) -> None:
            with Participant.connect(self.folders[index], trainer=trainer(index)) as me:
                me.run(task, stop=stop, accept="plain-updates")

        with ThreadPoolExecutor(2) as pool:
            jobs = [pool.submit(take_part, index) for index in (0, 2)]
            try:
                yield
                assert not wait(jobs, timeout=90).not_done
            finally:
                stop.set()
                for job in jobs:
                    job.result()  # A job's failure explains why the test waited in vain.

    def ended(self, processes: Sequence[subprocess.Popen[str]]) -> list[str]:
        """Return what those of the processes said that have ended."""
        return [process.communicate()[1] for process in processes if process.poll() is not None]

    def pid_of(self, name: str) -> int:
        (process,) = [process for process in lifecycle.status(self.home).processes if process.name == name]
        assert process.pid is not None
        return process.pid

    def kill_after(self, task: str, steps: Sequence[str]) -> Iterator[None]:
        """Have the second organisation killed after each of these steps, and yield whenever it is dead."""
        for step in steps:
            assert self.start(1, task, step).wait(timeout=90) == -signal.SIGKILL, step
            yield

    def digests(self, task: str) -> list[str]:
        ledger = self.ledgers["Org1MSP"]
        return [ledger.model(task, j).digest for j in range(ledger.latest_model(task).j + 1)]

    def end(self) -> None:
        for process in self.processes:
            if process.poll() is None:
                process.kill()
            process.communicate()

    def wait_until_submitted(self, task: str) -> None:
        """Return when the first update of the task's first round is on the ledger."""
        deadline = time.monotonic() + 60
        while not self.ledgers["Org3MSP"].status(task).submitted and time.monotonic() < deadline:
            time.sleep(0.02)

    def kill(self, name: str) -> None:
        os.kill(self.pid_of(name), signal.SIGKILL)


@contextmanager
def frozen(home: Path, name: str) -> Iterator[None]:
    """Stop one of a network's processes for a while. Its connections stay open, but it answers nothing."""
    (pid,) = [process.pid for process in runner_of(Home.at(home)).processes() if process.name == name]
    assert pid, f"{name} does not run"
    os.killpg(pid, signal.SIGSTOP)  # A peer may be the child of its watch.
    try:
        yield
    finally:
        os.killpg(pid, signal.SIGCONT)


_READY_SECONDS = 300.0
"""For a network on a busy machine, whose peers find each other over lines as long as a test makes them."""


@contextmanager
def running_network(home: Path, consortium: Consortium, engine: str) -> Iterator[Network]:
    """Start a network with its organisations registered, and end it with all that was started on it."""
    try:
        running = lifecycle.up(consortium, home=home, engine=engine, timeout_s=_READY_SECONDS)
        with ExitStack() as resources:
            ledgers = {}
            for folder, msp_id in zip(running.profiles(), ORGANISATIONS, strict=True):
                gateway = resources.enter_context(connect(folder))
                ledgers[msp_id] = FLLedger.on(gateway.network("fl"))
                ledgers[msp_id].register(msp_id)
            for ledger in ledgers.values():  # each peer has the others' blocks a little later
                wait_for(lambda ledger=ledger: len(ledger.participants()) >= len(ledgers))
            started = Network(home, ledgers, running.profiles())
            resources.callback(started.end)
            yield started
    finally:
        lifecycle.down(home, wipe=True)


def undisturbed(task: str, folder: Path, **changes: Any) -> list[str]:
    """Return the digests of the same task on a ledger in memory, where nothing is killed."""
    return devnet_tasks.undisturbed(task, folder, **({"rounds": 2, "patience_s": 30} | changes))


def each_or_all(steps: Sequence[str]) -> list[tuple[str, ...]]:
    """Return after which steps a process is killed in each test: after all in turn, or when soaking after one."""
    return [(step,) for step in steps] if SOAKING else [tuple(steps)]


def finish(processes: list[subprocess.Popen[str]], seconds: float = 90) -> set[str]:
    """Wait for processes to end well and return the digests they printed."""
    printed = set()
    for process in processes:
        output, errors = process.communicate(timeout=seconds)
        assert process.returncode == 0, errors
        printed.add(output.strip())
    return printed
