"""Benchmark devnet's start-up, latency, throughput and memory, and compare with Hyperledger Fabric if installed."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from bench.clients import latency, throughput, until_committed
from bench.results import Result
from bench.usage import processor_seconds
from fabric_fl import network
from fabric_fl.ledger import FLLedger
from fabric_fl.network import Consortium
from fabric_fl.network.engine import FABRIC_PROGRAMS, find_program
from fabric_fl.network.fabric import external_chaincode
from fabric_fl.testing import FL_CHAINCODE, Network
from hlf.osutil.ports import free_ports

KV = (sys.executable, str(Path(__file__).with_name("kv.py")))
CHAINCODE = "kv"
CLIENTS = 32
SIZES = (1, 3, 10)
ORGANISATIONS = 3
STARTS = 3
CALLS = 100
SECONDS = 10
"""Duration of the throughput test on Fabric. On devnet, the test lasts for `TRANSACTIONS` instead."""
TRANSACTIONS = 10_000


@dataclass(frozen=True)
class Costs:
    """One network's start-up time, single-client latency, throughput and, for devnet, memory."""

    start_s: float
    latency_ms: float
    rate: float
    memory_mb: tuple[float, float] = (0.0, 0.0)
    """When started, and after the transactions."""


def measure() -> list[Result]:
    """Benchmark devnet's start-up, latency, throughput and memory, and Hyperledger Fabric's if it is installed."""
    costs = {size: _measure_devnet(size) for size in SIZES}
    return [*_devnet_metrics(costs), _contract_metric(), *_fabric_metrics(costs[ORGANISATIONS], _measure_fabric())]


def _devnet_metrics(costs: Mapping[int, Costs]) -> Iterator[Result]:
    """Yield devnet's start-up time, latency, throughput and memory as results, for each number of organisations."""
    for size, cost in costs.items():
        of = _organisations_phrase(size)
        note = "devnet and one chaincode process for each organisation, from nothing to a committed transaction"
        target = 3.0 if size == ORGANISATIONS else None
        yield Result(f"devnet: start to first commit, {of}", cost.start_s, target, "s", note)
        yield Result(
            f"devnet: submit to commit, one client, {of}", cost.latency_ms, unit="ms", note=f"median of {CALLS}"
        )
        note = f"{TRANSACTIONS:,} transactions; the clients on the same cores"
        yield Result(f"devnet: {CLIENTS} clients, {of}", cost.rate, unit="tx/s", note=note)
        before, after = cost.memory_mb
        note = f"{before:.0f} MB when started"
        yield Result(f"devnet: memory after {TRANSACTIONS:,} transactions, {of}", after, unit="MB", note=note)


def _contract_metric() -> Result:
    """Return the CPU time of a transaction with the chaincode in devnet's process, relative to separate processes."""
    inside, processes = _transaction_ms(None), _transaction_ms(FL_CHAINCODE)
    note = f"{inside:.1f} ms / {processes:.1f} ms, with {_organisations_phrase(ORGANISATIONS)}"
    return Result("processor time of a transaction: contract in devnet / in processes", inside / processes, note=note)


def _transaction_ms(command: Sequence[str] | None) -> float:
    """Return the processor time that devnet and its chaincodes take for a transaction."""
    with Network(ORGANISATIONS, command=command) as running, running.gateway() as gateway:
        ledger = FLLedger.on(gateway.network(running.channel))
        ledger.init_consortium()
        pids = [running.pid(name) for name in running.processes]
        for number in range(2 * CALLS):
            if number == CALLS:  # by then all is imported, connected and cached
                before = processor_seconds(*pids)
            ledger.register("Organisation 1", f"measured for the {number + 1}. time")
        return 1000 * (processor_seconds(*pids) - before) / CALLS


def _fabric_metrics(devnet: Costs, fabric: Costs | None) -> Iterator[Result]:
    """Yield Fabric's start-up time, latency and throughput, and devnet's ratios to them, if Fabric was measured."""
    if fabric is None:
        return
    of = _organisations_phrase(ORGANISATIONS)
    note = "the same clients and chaincode on Hyperledger Fabric's programs, on this machine, in this run"
    yield Result(f"Fabric: start to first commit, {of}", fabric.start_s, unit="s", note=note)
    yield Result(f"Fabric: submit to commit, one client, {of}", fabric.latency_ms, unit="ms", note=note)
    yield Result(f"Fabric: {CLIENTS} clients, {of}", fabric.rate, unit="tx/s", note=note)
    yield Result("devnet / Fabric: start to first commit", devnet.start_s / fabric.start_s, note=note)
    yield Result("devnet / Fabric: submit to commit", devnet.latency_ms / fabric.latency_ms, note=note)
    yield Result(f"devnet / Fabric: {CLIENTS} clients", devnet.rate / fabric.rate, note=note)


def _organisations_phrase(size: int) -> str:
    """Return "1 organisation" or "N organisations"."""
    return "1 organisation" if size == 1 else f"{size} organisations"


def _start_to_first_commit(size: int) -> float:
    """Return the median seconds from starting a devnet of `size` organisations to its first committed transaction."""
    seconds = []
    for _ in range(STARTS if size == ORGANISATIONS else 1):
        begun = time.perf_counter()
        with Network(size, chaincode=CHAINCODE, command=KV) as running:
            until_committed(running.organization("org1"), CHAINCODE)
            seconds.append(time.perf_counter() - begun)
    return median(seconds)


def _measure_devnet(size: int) -> Costs:
    """Measure start-up time, latency, throughput and memory of a devnet with `size` organisations."""
    start = _start_to_first_commit(size)
    with Network(size, chaincode=CHAINCODE, command=KV) as running:
        profile, pid = running.organization("org1"), running.pid("devnet")
        before = _resident_mb(pid)
        latency_ms = latency(profile, CHAINCODE, CALLS)
        under_load = throughput(profile, CHAINCODE, CLIENTS, transactions=TRANSACTIONS)
        return Costs(start, latency_ms, under_load.rate, (before, _resident_mb(pid)))


def _measure_fabric() -> Costs | None:
    """Measure Hyperledger Fabric's start-up time, latency and throughput; None if it is not installed."""
    if any(find_program(program, os.environ) is None for program in FABRIC_PROGRAMS):
        return None
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as folder, ExitStack() as stack:
        home = Path(folder) / "network"
        consortium = Consortium.default(ORGANISATIONS).on_free_ports()
        stack.callback(network.down, home, wipe=True)
        begun = time.perf_counter()
        network.up(consortium, home=home, engine="fabric")
        ports = free_ports(ORGANISATIONS)
        addresses = {
            organisation.name: f"127.0.0.1:{port}"
            for organisation, port in zip(consortium.organisations, ports, strict=True)
        }
        for address in addresses.values():
            stack.enter_context(_running_kv_chaincode(address))
        external_chaincode.deploy(CHAINCODE, addresses, home=home)
        profile = home / consortium.organisations[0].name
        until_committed(profile, CHAINCODE)
        start = time.perf_counter() - begun
        latency_ms = latency(profile, CHAINCODE, CALLS)
        return Costs(start, latency_ms, throughput(profile, CHAINCODE, CLIENTS, seconds=SECONDS).rate)


@contextmanager
def _running_kv_chaincode(address: str) -> Iterator[None]:
    """Run the key-value chaincode's server at `address` for the duration of the context."""
    identifier = external_chaincode.chaincode_id(CHAINCODE)
    environment = {**os.environ, "CHAINCODE_ID": identifier, "CHAINCODE_SERVER_ADDRESS": address}
    process = subprocess.Popen(KV, env=environment, stderr=subprocess.DEVNULL)
    try:
        yield
    finally:
        process.terminate()
        process.wait(10)


def _resident_mb(pid: int) -> float:
    """Return a process's resident memory in megabytes."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmRSS"))
