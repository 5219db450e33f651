"""Measure how long one company's lasting fault delays the other two, and check that a slow peer is left alone."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from chaos.companies import Companies
from chaos.faults import caused
from chaos.history import History
from chaos.schedule import COMPANIES, PATIENCE_S, Burst, Fault, Schedule

_LIMIT_S = 120.0
_MISSED_BLOCKS = 2000  # more than the slowed peer can fetch during the check
_CATCHING_UP_S = 75.0  # longer than any first pause before a restart


@dataclass(frozen=True)
class Case:
    """A fault of one company.

    Attributes:
        readers: How many of the other two peers take their blocks from its orderer.
        is_leader: Whether its orderer leads.
    """

    name: str
    kind: str
    what: str
    readers: int
    runs: int = 1
    is_leader: bool = False


CASES = (
    Case("one-way", "partition", "out", readers=1, runs=5),
    Case("one-way-both-read", "partition", "out", readers=2, runs=5),
    Case("no-way-in", "partition", "in", readers=2),
    Case("cut-off", "partition", "both", readers=2),
    Case("frozen-orderer", "freeze", "orderer", readers=2),
    Case("leader-switched-off", "power cut", "", readers=2, is_leader=True),
)


def measure(companies: Companies, logs: Path) -> Iterator[str]:
    """Print a row for each run of each case, and yield what has gone wrong."""
    print("| case | run | the others have the next model after | restarts of peers |\n|---|--:|--:|--:|")
    at_first = companies.restarts_of_stalled_peers()
    for case in CASES:
        for run in range(1, case.runs + 1):
            fault = Fault(case.kind, _arrange(companies, case), case.what)
            settings = {"rounds": 2, "budget": 600, "patience_s": PATIENCE_S, "masking": False}
            schedule = Schedule(f"{case.name}-{run}", settings, (Burst(COMPANIES, "committed", 1, (fault,)),))
            before = companies.restarts_of_stalled_peers()
            outcome = History(companies, schedule, logs).run()
            restarts = companies.restarts_of_stalled_peers() - before
            seconds = outcome.model_after_s or float("inf")
            print(f"| {case.name} | {run} | {seconds:.0f} s | {restarts} |", flush=True)
            yield from (f"{schedule.task}: {finding}" for finding in outcome.findings)
            if seconds > _LIMIT_S:
                yield f"{schedule.task}: the others had no new model within {_LIMIT_S:.0f} s"
    if companies.restarts_of_stalled_peers() == at_first:  # The next check would then pass whatever a watch did.
        yield "no restart of a stalled peer was seen"
    yield from check_catching_up(companies)


def _arrange(companies: Companies, case: Case) -> int:
    """Return the company that gets the fault, after the other peers have drawn the orderers that the case needs."""
    leader = companies.leader()
    faulty = leader if case.is_leader else next(company for company in COMPANIES if company != leader)
    for index, company in enumerate(each for each in COMPANIES if each != faulty):
        while True:
            companies.wait_until(lambda company=company: companies.source(company), "a peer's choice of an orderer")
            if (companies.source(company) == faulty) == (index < case.readers):
                break
            companies.process(company, "peer").kill()
    companies.wait_until_healthy()
    return faulty


def check_catching_up(companies: Companies) -> Iterator[str]:
    """Let a slow peer catch up, and yield a finding if it is restarted."""
    peer = companies.process(3, "peer")
    with caused(Fault("kill", 3, "peer"), companies):
        for _ in range(_MISSED_BLOCKS):
            companies.add_block(1)
    target = companies.height(1, "peer")
    restarts = companies.restarts_of_stalled_peers()
    companies.wait_until(lambda: companies.source(3), "the peer's start")
    began = time.monotonic()
    first = companies.height(3, "peer")
    assert peer.pid is not None
    while time.monotonic() < began + _CATCHING_UP_S:
        peer.send(signal.SIGSTOP)
        os.kill(peer.pid, signal.SIGCONT)  # This is its watch, which is not slowed.
        time.sleep(1)
        peer.send(signal.SIGCONT)
        time.sleep(0.02)
    last = companies.height(3, "peer")
    companies.wait_until_healthy()
    restarts = companies.restarts_of_stalled_peers() - restarts
    print(
        f"\nIn {_CATCHING_UP_S:.0f} s, a slow peer went from block {first} to {last} of {target}: {restarts} restarts."
    )
    if restarts:
        yield "a peer that was catching up was restarted"
    elif last >= target:
        yield "the slow peer has caught up too soon to show anything"
