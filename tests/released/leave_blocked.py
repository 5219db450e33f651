"""Write a network with a task that the jobs of 0.8.0 have blocked, and cannot finish.

    python tests/released/leave_blocked.py tests/released/94fbfe3d

runs it with the version on PYTHONPATH, and fails if that version does not block the task. East's update is late. North
and South attest a model without it, and are restarted before the commit. They then sum all three updates, so no job
has the attested model any more. All records are made up.
"""

from __future__ import annotations

import json
import shutil
import sys
import tempfile
import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from leave import Stopped, pack
from leave_own_code import NAMES, SIZES, evaluate_line, fit_line, line, records, register

import fabric_fl as fl
from fabric_fl.testing import Network

TASK = "blocked"
ROUNDS, BLOCKED_IN = 3, 2
BUDGET = 900
PATIENCE_S = 4


def run_jobs(home: Path, limit_s: float, last_steps: Mapping[str, str | None] | None = None) -> list[str | None]:
    """Run jobs for at most `limit_s` seconds; return the digest of each one's newest model, or None if it has died.

    `last_steps` names the organisations, each with the step of the blocked round after which its job dies. By default,
    all take part, and none dies.
    """
    last_steps = last_steps or dict.fromkeys(NAMES)
    stop = threading.Event()

    def take_part(name: str) -> str | None:
        def on_step(step: str, _task: str, number: int) -> None:
            if (step, number) == (last_steps[name], BLOCKED_IN):
                raise Stopped

        site = NAMES.index(name)
        code = {"model": line, "fit": fit_line, "evaluate": evaluate_line}
        with fl.connect(home / f"org{site + 1}", on_step=on_step) as me:
            try:
                result = me.train(TASK, records(site, SIZES[site]), holdout=records(site, 12, 100), stop=stop, **code)
            except Stopped:
                return None
            return result.digest

    with ThreadPoolExecutor(len(last_steps)) as pool:
        jobs = [pool.submit(take_part, name) for name in last_steps]
        try:
            wait(jobs, limit_s)
        finally:
            stop.set()
    return [job.result() for job in jobs]


def block(home: Path) -> dict:
    """Create the task and block it; return the digests of its committed models and of the attested one."""
    with fl.connect(home / "org1") as north:
        north.create_task(TASK, fl.weights_of(line()), rounds=ROUNDS, seed=1, patience_s=PATIENCE_S, budget=BUDGET)
        assert run_jobs(home, 120, {"North": "attested", "South": "attested", "East": "submitted"}) == [None] * 3
        assert run_jobs(home, 120, {"East": "attested"}) == [None]
        run_jobs(home, 15 * PATIENCE_S)
        status = north.ledger.status(TASK)
        committed = [model.digest for model in north.ledger.models(TASK)]
    first, second, late = (status.attestations[f"Org{number}MSP"] for number in (1, 2, 3))
    assert (status.round.number, status.round.status) == (BLOCKED_IN, "sealed")
    assert first.result == second.result != late.result
    assert first.included == ("Org1MSP", "Org2MSP")
    return {"committed": committed, "attested": first.model}


def leave(folder: Path) -> None:
    """Write ``blocked.tar.xz`` and ``blocked.json`` into a folder."""
    with tempfile.TemporaryDirectory() as temporary:
        home = Path(temporary, "home")
        with Network(len(NAMES), directory=home, command=None):
            register(home)
            expected = block(home)
        shutil.rmtree(home / "logs")
        pack(home, folder / "blocked.tar.xz")
        (folder / "blocked.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    leave(Path(sys.argv[1]))
