"""Kill every process of a network of Fabric's own programs in turn, each in a running task: `make chaos`.

For each it measures how long it took until every gateway endorsed again and until the task had ended, and compares the
committed digests with those of the same task where nothing was killed. It prints a row for each.
"""

from __future__ import annotations

import sys
import tempfile
import time
from dataclasses import dataclass, replace
from pathlib import Path

ROOT = Path(__file__).parent.parent
sys.path[:0] = [str(ROOT / "tests" / "support"), str(ROOT / "tests" / "integration")]

from fabric_programs import MISSING  # noqa: E402 -- after its directory is known
from task_processes import Network, finish, running_network, undisturbed  # noqa: E402

from fabric_fl.network import Consortium, Plan, lifecycle, readiness  # noqa: E402
from fabric_fl.network.directory import Home  # noqa: E402

_RECOVERY_SECONDS = 60.0
_HEAD = """\
| killed | every gateway endorses again after | the task ended after | digests as undisturbed |
|---|---|---|---|
"""


@dataclass(frozen=True)
class Loss:
    """One kill: times in seconds from it."""

    killed: str
    endorses: float
    ended: float
    same_digests: bool

    def row(self) -> str:
        same = "yes" if self.same_digests else "**no**"
        return f"| {self.killed} | {self.endorses:.1f} s | {self.ended:.1f} s | {same} |\n"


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
        for name in [process.name for process in lifecycle.status(network.home).processes]:
            losses.append(lose(name, network, consortium, Path(folder) / name))
            print(losses[-1].row(), end="", flush=True)
    return 0 if all(loss.same_digests for loss in losses) else 1


def lose(name: str, network: Network, consortium: Consortium, scratch: Path) -> Loss:
    """Kill a process in a task and return what that cost."""
    task = f"without-{name}"
    network.create_task(task, sending="sealed")
    processes = [network.start(index, task) for index in range(3)]
    network.wait_until_submitted(task)
    before, plan = network.pid_of(name), Plan("fabric", consortium)
    killed = time.monotonic()
    network.kill(name)
    while network.pid_of(name) in (0, before) or any(readiness.probe(Home.at(network.home), plan).values()):
        if time.monotonic() - killed > _RECOVERY_SECONDS:
            raise SystemExit(f"{name} did not recover within {_RECOVERY_SECONDS:.0f} s")
        time.sleep(0.05)
    endorses = time.monotonic() - killed
    finish(processes)
    ended = time.monotonic() - killed
    return Loss(name, endorses, ended, network.digests(task) == undisturbed(task, scratch))


if __name__ == "__main__":
    sys.exit(main())
