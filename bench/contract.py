"""Benchmark each state-changing chaincode function against a no-op function, on the development network.

Transactions per second are those of one client that waits for each commit; CPU is that of devnet and of the three
organisations' chaincode processes together.
"""

from __future__ import annotations

import json
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import mean, median
from typing import Any

from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2

from bench.contract_calls import Round, as_argument, call_each_function, specification
from bench.results import Result
from fabric_fl.testing import Network
from fl_chaincode.caller import Caller
from fl_chaincode.canonical import H
from fl_chaincode.function_spec import Write
from fl_chaincode.memory import MemoryLedger, MemoryState
from fl_chaincode.routes import FUNCTIONS
from hlf.gateway import Contract

PROGRAM = (sys.executable, str(Path(__file__).with_name("contract_process.py")))
ROLES = {"fl.roles": "trainer,validator,coordinator,auditor,admin"}
TIMES = 30
LEFT_OUT = ("consortium:Init", "participants:Withdraw", "exchanges:Post")  # They work only once, or need four members.
QUESTION = "tasks:Status"  # the query that participants poll
ROUND_SIZES = (3, 10, 30)
BALANCES = (1, 1_000, 100_000)
FILLED_AT_ONCE = 5_000
QUERIES = 5
QUERY_TIMEOUT = 60  # seconds: over 100,000 entries, a slow machine needs more than a gateway's usual five


def measure(times: int = TIMES, balances: tuple[int, ...] = BALANCES) -> list[Result]:
    """Benchmark each contract function on devnet, the size of a round's read/write sets, and balance queries."""
    with Network(3, command=PROGRAM) as network, ExitStack() as stack:
        contracts = {}
        for name, msp_id in zip(network.names, network.msp_ids, strict=True):
            gateway = stack.enter_context(network.gateway(name))
            contracts[msp_id] = gateway.network(network.channel).contract(network.chaincode)
        measured = TimedNetwork(network, contracts)
        return [*measured.functions(times), *round_sizes(), *measured.balances(balances)]


class TimedNetwork:
    """A running network that records the wall-clock and CPU seconds of each call, by function."""

    def __init__(self, network: Network, contracts: dict[str, Contract]) -> None:
        self._contracts = contracts
        self._processes = [network.pid(name) for name in network.processes]
        self._costs: defaultdict[str, list[tuple[float, float]]] = defaultdict(list)

    def call(self, who: str, function: str, *arguments: Any) -> Any:
        """Submit a transaction as `who`, record its wall-clock and CPU time, and return its decoded answer."""
        cpu, began = self._cpu(), time.perf_counter()
        answer = self._contracts[who].submit(function, *map(as_argument, arguments))
        self._costs[function].append((time.perf_counter() - began, self._cpu() - cpu))
        return json.loads(answer) if answer else None

    def ask(self, who: str, function: str, *arguments: Any) -> None:
        """Evaluate a read-only contract function as `who`, and record its wall-clock and CPU time."""
        cpu, began = self._cpu(), time.perf_counter()
        self._contracts[who].evaluate(function, *map(as_argument, arguments))
        self._costs[function].append((time.perf_counter() - began, self._cpu() - cpu))

    def _cpu(self) -> float:
        """CPU seconds of all threads of devnet and the chaincodes; Linux counts them in nanoseconds."""
        threads = [thread for pid in self._processes for thread in Path(f"/proc/{pid}/task").iterdir()]
        return sum(int(Path(thread, "schedstat").read_text().split()[0]) for thread in threads) / 1e9

    def functions(self, times: int) -> Iterator[Result]:
        """Benchmark each state-changing chaincode function with `times` calls, and yield the results.

        Each function's throughput and CPU time are given relative to those of a no-op function. The no-op and one
        read-only query are reported in absolute terms.
        """
        people = tuple(self._contracts)
        self.call(people[0], "consortium:Init")
        for who in people:
            self.call(who, "participants:Register", {"name": who})
        self._costs.clear()
        for number in range(1, times + 1):
            self.call(people[0], "Noop")
            call_each_function(self.call, number, people)
            self.ask(people[0], QUESTION, f"t{number}")
        question = self._rate_and_cpu(QUESTION)
        del self._costs[QUESTION]
        missing = {name for name, entry in FUNCTIONS.items() if isinstance(entry, Write)} - self._costs.keys()
        if missing != set(LEFT_OUT):
            raise RuntimeError(f"not measured: {sorted(missing)}")
        rate, cpu = self._rate_and_cpu("Noop")
        yield Result(
            "contract: a function that does nothing", rate, unit="tx/s", note=f"{1000 * cpu:.1f} ms of CPU each"
        )
        note = f"{1000 * question[1]:.1f} ms of CPU each, at one organisation"
        yield Result(f"contract: {QUESTION}", question[0], unit="queries/s", note=note)
        for function in sorted(self._costs.keys() - {"Noop"}):
            own_rate, own_cpu = self._rate_and_cpu(function)
            note = f"{1000 * own_cpu:.1f} ms of CPU each, mean of {len(self._costs[function])}"
            yield Result(f"{function}: tx/s / nothing's", own_rate / rate, note=f"{own_rate:.0f} tx/s, one client")
            yield Result(f"{function}: CPU / nothing's", own_cpu / cpu, note=note)

    def _rate_and_cpu(self, function: str) -> tuple[float, float]:
        """Return a contract function's calls per second and its mean CPU seconds per call."""
        seconds, cpu = zip(*self._costs[function], strict=True)
        return 1 / median(seconds), mean(cpu)

    def balances(self, sizes: tuple[int, ...]) -> Iterator[Result]:
        """Yield the median time to query a token balance, for accounts of different sizes.

        A balance is the sum of the account's unspent token entries (UTXOs). `sizes` are the numbers of entries.
        """
        contract = next(iter(self._contracts.values()))
        for size in sizes:
            owner = f"Holder{size}MSP"
            for first in range(0, size, FILLED_AT_ONCE):
                contract.submit("Fill", owner, str(first), str(min(FILLED_AT_ONCE, size - first)))
            seconds = []
            for _ in range(QUERIES):
                began = time.perf_counter()
                answer = json.loads(contract.new_proposal("tokens:BalanceOf", owner).evaluate(timeout=QUERY_TIMEOUT))
                seconds.append(time.perf_counter() - began)
                if answer["balance"] != size:
                    raise RuntimeError(f"{owner} holds {answer['balance']}")
            note = f"median of {QUERIES}, devnet"
            yield Result(f"tokens:BalanceOf, {size:,} entries", 1000 * median(seconds), unit="ms", note=note)


def round_sizes() -> Iterator[Result]:
    """Yield the size of a round's read/write sets, as Fabric encodes them, when all members train and validate."""
    for size in ROUND_SIZES:
        people = [f"Org{number}MSP" for number in range(1, size + 1)]
        with _in_memory_ledger(people) as (call, sets):
            call(people[0], "tasks:Create", specification("t", people, people))
            sets.clear()
            Round(call, "t", 1, H("initial"), people).play(people)
        note = f"{len(sets)} transactions, {sum(sets) / len(sets) / 1000:.1f} kB each"
        yield Result(f"read/write sets of a round, {size} organisations", sum(sets) / 1000, unit="kB", note=note)


@contextmanager
def _in_memory_ledger(people: list[str]) -> Iterator[Any]:
    """Set up an in-memory ledger on which the organisations in `people` are registered, and yield `(call, sizes)`.

    `call(who, function, *arguments)` commits a chaincode transaction and returns its decoded response. It appends the
    size in bytes of the transaction's read/write set to the list `sizes`.
    """
    ledger, sets = MemoryLedger(people), list[int]()

    def call(who: str, function: str, *arguments: Any) -> Any:
        transaction = ledger.endorse(Caller(who, attributes=ROLES), function, *map(as_argument, arguments))
        sets.append(_read_write_set_size(transaction.state))
        ledger.commit(transaction)
        return json.loads(transaction.outcome.payload)

    call(people[0], "consortium:Init")
    for who in people:
        call(who, "participants:Register", {"name": who})
    yield call, sets


def _read_write_set_size(state: MemoryState) -> int:
    """Return the size in bytes of a transaction's read/write set, encoded as Fabric's protobuf."""
    read_set = kv_rwset_pb2.KVRWSet()
    for key, version in state.reads.items():
        read = read_set.reads.add(key=key)
        if version is not None:
            read.version.block_num, read.version.tx_num = version
    for key, value in state.writes.items():
        read_set.writes.add(key=key, value=value or b"", is_delete=value is None)
    return int(read_set.ByteSize())
