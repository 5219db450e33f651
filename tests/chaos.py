"""Kill, and then freeze, every process of a Fabric network in turn, each in a running task: `make chaos`.

A frozen process stays so until another member has committed three transactions. Each row says how long that took,
and how long until every gateway endorsed again and until the task had ended, and compares the committed digests with
those of the same task without a fault. `python tests/chaos.py NAME…` tries only these processes.
"""

from __future__ import annotations

import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

ROOT = Path(__file__).parent.parent
sys.path[:0] = [str(ROOT / "tests" / "support"), str(ROOT / "tests" / "integration")]

from fabric_programs import MISSING  # noqa: E402 -- after its directory is known
from task_processes import Network, finish, frozen, running_network, undisturbed  # noqa: E402

from fabric_fl.network import Consortium, Plan, lifecycle, readiness  # noqa: E402
from fabric_fl.network.directory import Home  # noqa: E402

_RECOVERY_SECONDS = 60.0
_TRANSACTIONS = 3  # A gateway draws its nodes, so a single transaction often misses the faulty one.
_HEAD = """\
| process | fault | another member commits after | every gateway endorses after | task ends after | same digests |
|---|---|---|---|---|---|
"""


@dataclass(frozen=True)
class Loss:
    """One fault: times in seconds from its start."""

    name: str
    fault: str
    commits: float
    endorses: float
    ended: float
    same_digests: bool

    def row(self) -> str:
        times = " | ".join(f"{seconds:.1f} s" for seconds in (self.commits, self.endorses, self.ended))
        return f"| {self.name} | {self.fault} | {times} | {'yes' if self.same_digests else '**no**'} |\n"


def main() -> int:
    """Run it and return the process's exit code."""
    if MISSING:
        print(f"make chaos: {', '.join(MISSING)} not found on PATH or in FABRIC_BIN.", file=sys.stderr)
        return 2
    consortium = Consortium.default(3)
    orderers = tuple(replace(consortium.orderers[0], port=port) for port in (7050, 8050, 9050))
    consortium = replace(consortium, orderers=orderers).on_free_ports()
    losses = []
    print(_HEAD, end="")
    with (
        tempfile.TemporaryDirectory(prefix="fabric-fl-") as folder,
        running_network(Path(folder) / "network", consortium, "fabric") as network,
    ):
        for name in sys.argv[1:] or [process.name for process in lifecycle.status(network.home).processes]:
            for fault in ("killed", "frozen"):
                losses.append(lose(name, fault, network, consortium, Path(folder) / f"{fault}-{name}"))
                print(losses[-1].row(), end="", flush=True)
    return 0 if all(loss.same_digests for loss in losses) else 1


def lose(name: str, fault: str, network: Network, consortium: Consortium, scratch: Path) -> Loss:
    """Kill or freeze a process in a task, and return what that cost."""
    task = f"{fault}-{name}"
    network.create_task(task, sending="sealed")
    processes = [network.start(index, task) for index in range(3)]
    network.wait_until_submitted(task)
    other = network.ledgers["Org2MSP" if name.endswith("org1") else "Org1MSP"]
    dead, plan = {0}, Plan("fabric", consortium)
    with ExitStack() as faults:
        if fault == "killed":
            dead.add(network.pid_of(name))
            network.kill(name)
        else:
            faults.enter_context(frozen(network.home, name))
        began = time.monotonic()
        for number in range(_TRANSACTIONS):
            other.publish_prices(f"{task}-{number}", {"training": 1})
        commits = time.monotonic() - began
    while network.pid_of(name) in dead or any(readiness.probe(Home.at(network.home), plan).values()):
        if time.monotonic() - began > commits + _RECOVERY_SECONDS:
            raise SystemExit(f"{name} did not recover within {_RECOVERY_SECONDS:.0f} s")
        time.sleep(0.05)
    endorses = time.monotonic() - began
    finish(processes)
    ended = time.monotonic() - began
    return Loss(name, fault, commits, endorses, ended, network.digests(task) == undisturbed(task, scratch))


if __name__ == "__main__":
    sys.exit(main())
