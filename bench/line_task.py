"""A task on devnet whose organisations are separate processes, each with its own store behind its own line.

`python -m bench.line_task FOLDER WEIGHTS` is one organisation's job. The ledger's traffic bypasses the lines.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import fabric_fl as fl
from bench import line_model
from bench.lines import Line, relay
from bench.store_server import StoreServer, serving
from fabric_fl.ledger import FLLedger

TASK = "large"
LOOPBACK_ONLY = {"no_proxy": "127.0.0.1", "NO_PROXY": "127.0.0.1", "AWS_EC2_METADATA_DISABLED": "true"}


class LineTask:
    """A created task, and its organisations' jobs.

    Attributes:
        folder: The network's folder, in which `org1/blobs` and so on are the stores.
        ledger: The first organisation's ledger client.
        server: The server of all stores.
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
            time.sleep(0.2)

    def wait_for_model(self, number: int) -> float:
        """Wait until a model is committed, and return `time.monotonic`."""
        return self.wait_until(lambda: self.ledger.head(TASK).j >= number)

    def wait_for_jobs(self) -> None:
        """Wait until all jobs have ended."""
        self.wait_until(lambda: all(job.poll() == 0 for job in self.jobs.values()))


@contextmanager
def running(lines: Sequence[Line], weights: int, *, has_buckets: bool, **fields: Any) -> Iterator[LineTask]:
    """Create a task without scores for one organisation on each line, and start their jobs.

    All rounds move the same bytes: every model needs all updates, and every store has the initial model beforehand.

    Args:
        lines: The organisations' lines. A web server is behind its owner's line, and a bucket is outside.
        weights: The model's number of weights.
        has_buckets: Whether the stores are S3 buckets, or else folders behind web servers.
        fields: Further fields of the task.
    """
    numbers = range(1, len(lines) + 1)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-", ignore_cleanup_errors=True)))
        network = stack.enter_context(fl.local_network([f"Org {number}" for number in numbers], directory=folder))
        creator = network["Org 1"]
        fields = {"k": len(lines), "min_updates": len(lines), "scoring": {"rule": "none"}, **fields}
        creator.create_task(TASK, fl.weights_of(line_model.initial(weights)), **fields)
        digest, server = creator.ledger.task(TASK).model.initial, stack.enter_context(serving(folder))

        def url(client: Line, owner: Line | None = None) -> str:
            return f"http://127.0.0.1:{stack.enter_context(relay(server.server_port, client, owner))}"

        for number, line in enumerate(lines, 1):
            others = {f"Org{other}MSP": other for other in numbers if other != number}
            if has_buckets:
                options = {"endpoint_url": url(line), "key": "key", "secret": "secret"}
                settings = {
                    "store": f"s3://org{number}/blobs",
                    "stores": {msp_id: f"s3://org{other}/blobs" for msp_id, other in others.items()},
                    "store_options": {f"Org{other}MSP": options for other in numbers},
                }
            else:
                settings = {"stores": {key: f"{url(line, lines[n - 1])}/org{n}/blobs" for key, n in others.items()}}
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


def main(folder: str, weights: str) -> None:
    """Take part in the task, and print its notices to stderr."""
    with fl.connect(folder, on_wait=lambda notice: print(f"{Path(folder).name}: {notice}", file=sys.stderr)) as me:
        model = line_model.initial(int(weights))
        me.train(TASK, list(range(100)), model=model, fit=lambda model, job: line_model.train(model, job.seed))


if __name__ == "__main__":
    main(*sys.argv[1:])
