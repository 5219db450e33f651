"""A task on devnet whose organisations are separate processes, each with its own store behind its own line.

`python -m bench.line_task FOLDER WEIGHTS` is one organisation's job. The ledger's traffic bypasses the lines.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Literal

import numpy as np

import fabric_fl as fl
from bench import real_updates
from bench.lines import Line, relay
from bench.store_server import StoreServer, serving
from fabric_fl.ledger import FLLedger
from hlf.osutil.polling import retry_on
from hlf.osutil.ports import free_ports

TASK = "large"
LOOPBACK_ONLY = {"no_proxy": "127.0.0.1", "NO_PROXY": "127.0.0.1", "AWS_EC2_METADATA_DISABLED": "true"}

Stores = Literal["own stores", "web servers", "buckets"]
"""fabric-fl's own stores with TLS, web servers that do not pack, or S3 buckets."""


class LineTask:
    """A created task, and its organisations' jobs.

    Attributes:
        folder: The network's folder, in which `org1/blobs` and so on are the stores.
        ledger: The first organisation's ledger client.
        server: The server of all stores, if they are web servers or buckets.
        jobs: The process of each organisation, by its number from 1.
    """

    def __init__(self, folder: Path, ledger: FLLedger, server: StoreServer, weights: int) -> None:
        self.folder, self.ledger, self.server, self._weights = folder, ledger, server, weights
        self.jobs: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, number: int) -> None:
        """Start an organisation's job."""
        command = [sys.executable, "-m", __spec__.name, str(self.folder / f"org{number}"), str(self._weights)]
        self.jobs[number] = subprocess.Popen(command, cwd=Path(__file__).parents[1], env=os.environ | LOOPBACK_ONLY)

    def kill(self, number: int) -> None:
        """Kill an organisation's job, as a power cut would."""
        job = self.jobs.pop(number)
        job.kill()
        job.wait()

    def wait_until(self, is_met: Callable[[], object]) -> float:
        """Wait for a condition, and return `time.monotonic`. Raise `RuntimeError` if a job fails, or all end before."""
        while True:
            statuses = [job.poll() for job in self.jobs.values()]
            if not any(statuses) and is_met():
                return time.monotonic()
            if any(statuses) or None not in statuses:
                raise RuntimeError(f"the jobs ended with {statuses}")
            time.sleep(0.05)

    def wait_for_model(self, number: int) -> float:
        """Wait until a model is committed, and return `time.monotonic`."""
        return self.wait_until(lambda: self.ledger.head(TASK).j >= number)

    def wait_for_jobs(self) -> None:
        """Wait until all jobs have ended."""
        self.wait_until(lambda: all(job.poll() == 0 for job in self.jobs.values()))


@contextmanager
def running(
    lines: Sequence[Line], weights: int, stores: Stores = "own stores", *, is_scored: bool = False, **fields: Any
) -> Iterator[LineTask]:
    """Create a task for one organisation on each line, and start their jobs.

    All rounds move the same bytes: every model needs all updates, and every store has the initial model beforehand.

    Args:
        lines: The organisations' lines. A bucket is outside, and any other store is behind its owner's line.
        weights: The model's number of weights.
        stores: The kind of all stores.
        is_scored: Whether the task is masked and scored. Otherwise it is plain, and has no scores.
        fields: Further fields of the task.
    """
    numbers = range(1, len(lines) + 1)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-", ignore_cleanup_errors=True)))
        network = stack.enter_context(fl.local_network([f"Org {number}" for number in numbers], directory=folder))
        creator = network["Org 1"]
        plain = {"k": len(lines), "min_updates": len(lines), "scoring": {"rule": "none"}, "masking": False}
        fields = ({"scoring": {"rule": "merit"}} if is_scored else plain) | fields
        for number in numbers:
            real_updates.record(folder / f"org{number}", number)
        creator.create_task(TASK, fl.weights_of(real_updates.initial(folder / "org1", weights)), **fields)
        digest, server = creator.ledger.task(TASK).model.initial, stack.enter_context(serving(folder))

        ports = stack.enter_context(_own_stores(folder, len(lines))) if stores == "own stores" else {}

        def url(client: Line, owner: int) -> str:
            port = stack.enter_context(relay(ports.get(owner, server.server_port), client, lines[owner - 1]))
            return f"https://127.0.0.1:{port}" if ports else f"http://127.0.0.1:{port}/org{owner}/blobs"

        for number, line in enumerate(lines, 1):
            others = {f"Org{other}MSP": other for other in numbers if other != number}
            if stores == "buckets":
                port = stack.enter_context(relay(server.server_port, line))
                options = {"endpoint_url": f"http://127.0.0.1:{port}", "key": "key", "secret": "secret"}
                settings = {
                    "store": f"s3://org{number}/blobs",
                    "stores": {msp_id: f"s3://org{other}/blobs" for msp_id, other in others.items()},
                    "store_options": {f"Org{other}MSP": options for other in numbers},
                }
            else:
                settings = {"stores": {msp_id: url(line, other) for msp_id, other in others.items()}}
            file = folder / f"org{number}" / "participant.json"
            file.write_text(json.dumps(json.loads(file.read_text()) | settings))
            if number > 1:
                (file.parent / "blobs").mkdir(exist_ok=True)
                (file.parent / "blobs" / digest).hardlink_to(folder / "org1" / "blobs" / digest)
        task = LineTask(folder, creator.ledger, server, weights)
        stack.callback(lambda: [task.kill(number) for number in tuple(task.jobs)])
        for number in numbers:
            task.start(number)
        yield task


@contextmanager
def _own_stores(folder: Path, count: int) -> Iterator[dict[int, int]]:
    """Run `fabric-fl store serve` for each organisation, and yield their ports by its number, once all listen."""
    ports = dict(enumerate(free_ports(count), 1))
    with ExitStack() as stack:
        for number, port in ports.items():
            profile, tls = folder / f"org{number}", next(folder.rglob(f"organizations/org{number}/tls"))
            command = [sys.executable, "-m", "fabric_fl.cli", "store", "serve", "--profile", profile]
            command += [
                "--listen",
                f"127.0.0.1:{port}",
                "--tls-cert",
                tls / "server.crt",
                "--tls-key",
                tls / "server.key",
            ]
            log = stack.enter_context((profile / "store.log").open("w"))
            stack.callback(stack.enter_context(subprocess.Popen(command, stderr=log)).kill)
        for port in ports.values():
            retry_on(OSError, lambda port=port: socket.create_connection(("127.0.0.1", port)).close(), 0.1, 300)
        yield ports


def _evaluate(model: list[np.ndarray], _: object) -> dict[str, float]:
    """Return a loss that takes no time to compute, as the replayed training does."""
    return {"loss": float(np.mean(np.square(model[0][:1000])))}


def main(folder: str, weights: str) -> None:
    """Take part in the task, and print its notices to stderr."""
    with fl.connect(folder, on_wait=lambda notice: print(f"{Path(folder).name}: {notice}", file=sys.stderr)) as me:
        model = real_updates.initial(Path(folder), int(weights))
        scoring = {"holdout": list(range(20)), "evaluate": _evaluate} if me.ledger.task(TASK).scoring.exchange else {}
        me.train(
            TASK,
            list(range(100)),
            model=model,
            fit=lambda model, _: real_updates.replay(Path(folder), model),
            accept="plain-updates",
            **scoring,
        )


if __name__ == "__main__":
    main(*sys.argv[1:])
