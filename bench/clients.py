"""Load generators for a ledger: the latency of one client, and the throughput of many."""

from __future__ import annotations

import secrets
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from hlf.gateway import CommitStatusError, Contract, EndorseError, connect

CHANNEL = "fl"
_PATIENCE = 60.0
"""Seconds until a network must commit a first transaction."""


@dataclass(frozen=True)
class Throughput:
    """The number of transactions that the clients committed, and the seconds that this took."""

    transactions: int
    seconds: float

    @property
    def rate(self) -> float:
        """The committed transactions per second."""
        return self.transactions / self.seconds


def latency(profile: Path, chaincode: str, calls: int) -> float:
    """Return the median time from submitting a transaction to its commit, for one client, in milliseconds."""
    with connect(profile) as gateway:
        contract = gateway.network(CHANNEL).contract(chaincode)
        for _ in range(calls // 4):
            _put_random_key(contract)
        return median(_seconds_to_call(lambda: _put_random_key(contract)) for _ in range(calls)) * 1000


def throughput(
    profile: Path, chaincode: str, clients: int, *, transactions: int = 10**9, seconds: float = 600
) -> Throughput:
    """Let clients write on separate connections until `transactions` are committed or `seconds` have passed."""
    counted = threading.Lock()
    ready = threading.Barrier(clients + 1)
    committed = 0
    deadline = float("inf")
    failures: list[BaseException] = []

    def write() -> None:
        nonlocal committed
        with connect(profile) as gateway:
            contract = gateway.network(CHANNEL).contract(chaincode)
            _put_with_retry(contract)  # Connect before the timing starts.
            ready.wait(_PATIENCE)
            while committed < transactions and time.perf_counter() < deadline:
                _put_random_key(contract)
                with counted:
                    committed += 1

    def run() -> None:
        try:
            write()
        except Exception as error:  # noqa: BLE001 -- raised again where the threads are joined
            failures.append(error)
            ready.abort()

    threads = [threading.Thread(target=run) for _ in range(clients)]
    for thread in threads:
        thread.start()
    try:
        ready.wait(_PATIENCE)
        begun = time.perf_counter()
        deadline = begun + seconds
    except threading.BrokenBarrierError:
        pass  # A client failed; its error is raised below.
    for thread in threads:
        thread.join()
    if failures:
        raise failures[0]
    return Throughput(committed, time.perf_counter() - begun)


def until_committed(profile: Path, chaincode: str) -> None:
    """Block until the network commits a first test transaction, retrying while it starts."""
    with connect(profile) as gateway:
        _put_with_retry(gateway.network(CHANNEL).contract(chaincode))


def _put_with_retry(contract: Contract) -> None:
    """Submit a key-value write, retrying until the network is ready or the time limit has passed."""
    deadline = time.perf_counter() + _PATIENCE
    while True:
        try:
            return _put_random_key(contract)
        except (EndorseError, CommitStatusError):
            if time.perf_counter() > deadline:
                raise
            time.sleep(0.02)


def _put_random_key(contract: Contract) -> None:
    """Submit a transaction that stores a fixed value under a new random key, and wait for its commit."""
    contract.submit("Put", secrets.token_hex(8), "value")


def _seconds_to_call(call: Callable[[], None]) -> float:
    """Call a function, and return the elapsed seconds."""
    begun = time.perf_counter()
    call()
    return time.perf_counter() - begun
