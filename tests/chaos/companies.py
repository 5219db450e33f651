"""Three companies on Fabric, each with an orderer, a peer, the contract, a served store and a disk."""

from __future__ import annotations

import json
import os
import re
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import TypeVar

import fabric_fl as fl
from chaos.disk import Disk
from chaos.firewall import Firewall, port_of
from chaos.processes import Process
from chaos.schedule import COMPANIES
from fabric_fl import network
from fabric_fl.jobs.standing.connection import open_ledger
from fabric_fl.ledger import FLLedger
from fabric_fl.network.directory import Home
from fabric_fl.network.engine import choose_engine
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.metrics import channel_metrics
from fabric_fl.network.fabric.topology import load_topology
from fabric_fl.network.program import program_environment
from hlf.profile import ConnectionProfile

_Result = TypeVar("_Result")
_PARTS = {"orderer0": "orderer", "peer0": "peer", "fl": "contract", "blobs": "store"}
_TOKENS = 10**6
_READY_S = 180.0


def msp_id_of(company: int) -> str:
    return f"Org{company}MSP"


class Companies:
    """The network of `network up`, whose processes are started here instead, each with its company's group ID.

    This process belongs to no company, so no partition affects its own calls.
    """

    def __init__(self, folder: Path, logs: Path) -> None:
        self.home = Home.at(folder / "network")
        self.firewall = Firewall()
        self.processes: list[Process] = []
        self.disks: dict[int, Disk] = {}
        (folder / "consortium.yaml").write_text(_consortium_file())
        try:
            running = network.up(
                network.load_consortium(folder / "consortium.yaml"), home=self.home.root, engine="fabric"
            )
        finally:
            network.down(self.home.root)
        self._topology = load_topology(running.consortium, FabricLayout.of(self.home))
        for company in COMPANIES:
            self.disks[company] = Disk(self.profile(company) / "disk")
            file = self.profile(company) / "participant.json"
            file.write_text(
                json.dumps(json.loads(file.read_text()) | {"store": "disk/blobs", "private": "disk/private"})
            )
        for program in choose_engine("fabric")[0].programs(running.plan, self.home):
            kind, _, company = program.name.partition("-org")
            if kind in _PARTS:
                variables = program_environment(os.environ) | dict(program.environment)
                log = logs / f"{program.name}.log"
                self.processes.append(
                    Process(int(company), _PARTS[kind], program.command, self.home.root, variables, log)
                )

    def register(self) -> None:
        """Register all companies, and give the first its tokens."""
        for company in COMPANIES:
            self.call(company, lambda ledger, name=f"Org{company}": ledger.register(name))
        for company in COMPANIES[:2]:
            self.call(company, lambda ledger: ledger.issue("grant", msp_id_of(1), _TOKENS))

    def profile(self, company: int) -> Path:
        return self.home.organisation(f"org{company}")

    def process(self, company: int, part: str) -> Process:
        return next(each for each in self.processes if (each.company, each.part) == (company, part))

    def tend(self) -> None:
        for process in self.processes:
            process.tend()

    def wait_until(self, condition: Callable[[], object], what: str, seconds: float = _READY_S) -> None:
        """Keep the processes running until a condition holds."""
        deadline = time.monotonic() + seconds
        while True:
            self.tend()
            if condition():
                return
            if time.monotonic() > deadline:
                raise TimeoutError(f"waited {seconds:.0f} s for {what}")
            time.sleep(0.2)

    def retry(self, call: Callable[[], _Result]) -> _Result:
        """Return the result of a call, which may fail while nodes start."""
        deadline = time.monotonic() + _READY_S
        while True:
            self.tend()
            try:
                return call()
            except fl.FabricFLError:
                if time.monotonic() > deadline:
                    raise
            time.sleep(0.5)

    def ledger(self, company: int, patience_s: float = 5) -> AbstractContextManager[FLLedger]:
        return open_ledger(ConnectionProfile.load(self.profile(company)), patience_s)

    def call(self, company: int, call: Callable[[FLLedger], _Result]) -> _Result:
        """Return the result of a call on the ledger, through a company's peer."""

        def attempt() -> _Result:
            with self.ledger(company) as ledger:
                return call(ledger)

        return self.retry(attempt)

    @contextmanager
    def member(self, company: int) -> Iterator[fl.Participant]:
        """Connect as a company. This uses its disk, which cannot lose power meanwhile."""
        with self.retry(lambda: fl.connect(self.profile(company))) as me:
            yield me

    def add_block(self, company: int) -> None:
        """Commit a transaction that affects no task and no balance."""
        self.call(company, lambda ledger: ledger.update_profile(description=uuid.uuid4().hex))

    def wait_until_healthy(self) -> None:
        """Wait until every company commits, and all peers and orderers have the same blocks."""
        for company in COMPANIES:
            self.add_block(company)
        nodes = [(company, part) for company in COMPANIES for part in ("peer", "orderer")]
        self.wait_until(lambda: len({self.height(*node) for node in nodes}) == 1, "equal heights")

    def height(self, company: int, part: str) -> int:
        """Return how many blocks a peer or an orderer has; 0 if it does not answer."""
        return int(self._metrics(company, part).get("ledger_blockchain_height", 0))

    def leader(self) -> int:
        """Return the company whose orderer leads."""
        return next(each for each in COMPANIES if self._metrics(each, "orderer").get("consensus_etcdraft_is_leader"))

    def source(self, company: int) -> int | None:
        """Return the company from whose orderer a peer takes its blocks; None if it has yet to choose one."""
        log = self.process(company, "peer").log.read_text().rpartition(" started\n")[2]
        ports = re.findall(r"BlockReceiver starting.*localhost:(\d+)", log)
        return next((each for each in COMPANIES if ports[-1:] == [str(port_of(each, "orderer"))]), None)

    def restarts_of_stalled_peers(self) -> int:
        """Return how often the product has restarted a peer so far."""
        return sum(self.process(company, "peer").log.read_text().count("It is restarted") for company in COMPANIES)

    def _metrics(self, company: int, part: str) -> dict[str, float]:
        node = next(each for each in self._topology.nodes if each.name == f"{part}0-org{company}")
        return channel_metrics(FabricLayout.of(self.home).node(node.name), node.operations, "fl")


def _consortium_file() -> str:
    def organisation(company: int) -> dict[str, object]:
        def address(part: str) -> str:
            return f"localhost:{port_of(company, part)}"

        return {
            "name": f"org{company}",
            "msp_id": msp_id_of(company),
            "peers": [address("peer")],
            "orderers": [address("orderer")],
            "ca": address("ca"),
            "chaincode": address("contract"),
            "blobs": f"https://{address('store')}",
        }

    return json.dumps({"schema": 1, "channel": "fl", "organisations": [*map(organisation, COMPANIES)]}, indent=2)
