"""Time the federated training of boosted trees on loan data, with four organisations in separate processes.

It runs on devnet.
"""

from __future__ import annotations

import os
import sys
import tempfile
import time
from pathlib import Path

from bench.results import Result
from bench.usage import processor_seconds
from fabric_fl.cli.examples.run import require_running, started
from fabric_fl.cli.support.session import open_session

MODEL = {"kind": "trees", "trees": 50, "depth": 2}
ROUNDS = 100
_POLL_S = 1.0  # Each poll is a call to the contract.


def measure() -> list[Result]:
    """Time the federated training of 50 boosted trees by four organisations on devnet."""

    def notify(text: str) -> None:
        print(text, file=sys.stderr)

    with (
        tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as folder,
        started("bank", Path(folder), notify, model=MODEL) as running,
        running.training() as processes,
        open_session(next(iter(processes))) as session,
    ):
        network = int((next(iter(processes)).parent / "supervisord.pid").read_text())

        def reached(models: int) -> tuple[float, float]:
            """Wait until this many models are committed, and return the time and the total processor time."""
            while session.ledger.latest_model(running.task).j < models:
                require_running(processes)
                time.sleep(_POLL_S)
            return time.monotonic(), processor_seconds(os.getpid(), network)

        began, taken = reached(1)
        ended, all_taken = reached(ROUNDS)
    seconds = (ended - began) * ROUNDS / (ROUNDS - 1)
    note = f"{all_taken - taken:.0f} s of the processors' time for {ROUNDS - 1} rounds"
    return [Result("50 trees of depth 2, 4 organisations", seconds, 60, "s", note)]
