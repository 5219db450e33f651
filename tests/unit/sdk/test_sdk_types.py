"""What mypy says about a user's program."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
PROGRAM = """
from functools import partial

import numpy as np
from numpy.typing import NDArray

import fabric_fl as fl

Arrays = dict[str, NDArray[np.float32]]

def plain(model, job): ...
def typed(model: Arrays, job: fl.Job) -> Arrays: return {"w": model["w"] / job.rounds}
def with_rate(model: Arrays, job: fl.Job, rate: float = 0.1) -> None: ...
def evaluate(model: Arrays, data: NDArray[np.float32]) -> dict[str, np.float32]: return {"loss": data.mean()}
def without_job(model): ...
def with_data(model: Arrays, data: NDArray[np.float32]) -> None: ...
def with_both(model, data, job): ...

class Client:
    def fit(self, parameters: list[NDArray[np.float32]], config: dict[str, float]) -> None: ...

me, network = fl.connect(), fl.local_network(["North", "South"])
me.create_task("t", fl.weights_of({}), rounds=3, masking=True, trainers=["North"], training={"epochs": 2}, bits=16)
me.train("t", [], holdout=0.2, model=dict, fit=plain, evaluate=evaluate, wait=True)
me.train("t", model={}, fit=typed, examples=5, loss=lambda model, batch: 0.0)
me.train("t", model={}, fit=partial(with_rate, rate=0.5), class_weight={0: 2})
me.train("t", client=Client())
network.train("t", model={}, fit={"North": typed, "South": with_rate}, examples={"North": 5, "South": None})
network.train("t", client={name: Client() for name in network})
for job in me.rounds("t", {}, evaluate=evaluate):
    job.log(step=job.round)
    job.epoch  # wrong
me.train("t", model={}, fit=without_job)  # wrong
me.train("t", model={}, fit=with_data)  # wrong
me.train("t", model={}, fit=with_both)  # wrong
me.train("t", client=typed)  # wrong
me.rounds("t", {}, evaluate=without_job)  # wrong
network.train("t", model={}, fit=with_data)  # wrong
network.train("t", model={}, fit={"North": typed, "South": without_job})  # wrong
me.create_task("t", rounds="3")  # wrong
"""


@pytest.mark.text
def test_mypy_rejects_exactly_the_wrong_calls(tmp_path):
    (program := tmp_path / "program.py").write_text(PROGRAM)
    command = [sys.executable, "-m", "mypy", program]

    printed = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout

    errors = re.findall(r"program\.py:(\d+): error: .*\[(?!no-untyped-def)[a-z-]+\]$", printed, re.MULTILINE)
    wrong = [number for number, line in enumerate(PROGRAM.splitlines(), 1) if line.endswith("# wrong")]
    assert sorted(map(int, errors)) == wrong, printed
