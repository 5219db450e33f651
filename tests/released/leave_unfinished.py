"""Write a network with half-done training tasks, and with an approval of every kind of task.

    python tests/released/leave_unfinished.py tests/released/VERSION

runs it with the version on PYTHONPATH. The digests and payments come from a copy, in which that version finishes the
tasks. All records are made up.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from pathlib import Path
from unittest import mock

import numpy as np
from leave import Stopped, pack
from leave_kinds import FACTORY, LINK, NAMES, TASKS, run, write_files

from fabric_fl import Participant
from fabric_fl.learning import NoData, NumpyTrainer, describe_mlp
from fabric_fl.testing import Network

SIZES = (90, 30, 45, 60)
STOPPED_IN = 3
HALF_DONE = {
    "merit": {"scoring": {"rule": "merit"}, "sending": "in two steps"},
    "sealed": {"scoring": {"rule": "merit"}, "sending": "sealed"},
    "scaffold": {"scoring": {"rule": "none"}, "training": {"algorithm": "scaffold", "learning_rate": 0.02}},
}
PLAN = "plan: {question: 'Who dies?'}"
APPROVED = {
    **{f"ask-{task}": text.replace("budget: 400", "") for task, text in TASKS.items()},
    "planned-logistic": f"{TASKS['logistic']}\nmasking: {{groups: 1}}\n{PLAN}",
    "planned-training": f"data: died.yaml\nrounds: 1\n{PLAN}",
    "counted-logistic": f"{TASKS['logistic']}\nmasking: {{groups: 1}}\n{PLAN}",
    "counted-training": f"data: died.yaml\nrounds: 1\n{PLAN}",
}
"""The tasks that North has approved. Those that begin with `counted` were approved after their initial counts."""


def own_trainer(site: int) -> NumpyTrainer:
    """Return a trainer whose number of records and line differ from the other organisations'."""
    random = np.random.default_rng(site)
    x = random.normal(size=(SIZES[site] + 20, 2))
    y = x @ [1 + site, -1] + site + 0.1 * random.normal(size=len(x))
    return NumpyTrainer((x[20:], y[20:]), holdout=(x[:20], y[:20]))


def patient_validators() -> AbstractContextManager:
    """Let commits wait for every validator. On a busy machine, a late one would otherwise lose its fee."""
    return mock.patch("fabric_fl.jobs.roles.validator._GRACE_S", 20)


def train(home: Path, task: str, stopped_in: int | None = None) -> None:
    """Run all organisations' jobs to the end, or until each has submitted its update of one round."""

    def on_step(step: str, _task: str, number: int) -> None:
        if (step, number) == ("submitted", stopped_in):
            raise Stopped

    def take_part(site: int) -> None:
        with Participant.connect(home / f"org{site + 1}", trainer=own_trainer(site), on_step=on_step) as me:
            try:
                me.run(task, accept="plain-updates")
            except Stopped:
                return

    with patient_validators(), ThreadPoolExecutor(len(NAMES)) as pool:
        list(pool.map(take_part, range(len(NAMES))))


def outcome(home: Path, task: str) -> dict:
    """Return the digests of a task's models, and its payments."""
    with Participant.connect(home / "org1", trainer=NoData()) as me:
        accounts = me.ledger.scores(task).participants
        return {
            "digests": [record.digest for record in me.ledger.models(task)],
            "paid": {msp_id: account.paid for msp_id, account in accounts.items()},
        }


def command(home: Path, *words: str, organisation: str = "org1") -> None:
    program = [sys.executable, "-P", "-m", "fabric_fl.cli", *words, "--profile", organisation]
    subprocess.run(program, cwd=home, check=True, stdout=subprocess.DEVNULL)


def data_of(task: str) -> str | None:
    """Return the file with which North was approved for a task; None if its data are not a table."""
    if task in ("ask-torch", "ask-policy"):
        return None
    return "linked.csv" if "crossed" in task else "North.csv"


def approve(home: Path, task: str) -> None:
    """Create a task, and record North's approval of it."""
    link = LINK if "crossed" in task else ""
    (home / "task.yaml").write_text(f"id: {task}\ntrainers: [{', '.join(NAMES)}]\n{APPROVED[task]}\n{link}\n")
    creating = ("task", "create", "task.yaml", *(("--allow", FACTORY) if task == "ask-torch" else ()))
    command(home, *creating)
    if task.startswith("counted"):
        with Participant.connect(home / "org1", trainer=NoData()) as me:
            (counts,) = (each.id for each in me.ledger.tasks() if each.id.startswith(task))
        run(home, task, "counts", counts)
        command(home, *creating)
    data = data_of(task)
    command(home, "approval", "ask", task, *(("--data", data) if data else ()))
    command(home, "approval", "paper", task, "--by", "The approver")


def leave(folder: Path) -> None:
    """Write ``unfinished.tar.xz`` and ``unfinished.json`` into a folder."""
    with tempfile.TemporaryDirectory() as temporary:
        home, copy = Path(temporary, "home"), Path(temporary, "copy")
        with Network(len(NAMES), directory=home, command=None):
            write_files(home)
            for number, name in enumerate(NAMES, 1):
                with Participant.connect(home / f"org{number}") as me:
                    if number == 1:
                        me.ledger.init_consortium()
                    me.register(name)
                    if number < len(NAMES):
                        me.ledger.issue("budget", "Org1MSP", 2000)
            with Participant.connect(home / "org1") as me:
                for task, fields in HALF_DONE.items():
                    budget = {} if task == "scaffold" else {"budget": 1000}
                    model = describe_mlp([2, 1], "mean_squared_error")
                    me.create_task(
                        task, model, rounds=5, seed=1, min_updates=len(NAMES), masking=False, **budget, **fields
                    )
            for task in HALF_DONE:
                train(home, task, STOPPED_IN)
            for task in APPROVED:
                approve(home, task)
                print(task, "is approved")
        shutil.rmtree(home / "logs")
        shutil.copytree(home, copy)
        with Network(len(NAMES), directory=copy, command=None):
            for task in HALF_DONE:
                train(copy, task)
            expected = {task: outcome(copy, task) for task in HALF_DONE}
        pack(home, folder / "unfinished.tar.xz")
        (folder / "unfinished.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    leave(Path(sys.argv[1]))
