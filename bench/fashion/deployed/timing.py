"""Deploy a framework, measure it while it is idle, and time one job from its submission to its last model."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path

import numpy as np

from bench import namespace, usage
from bench.child import python_path
from bench.fashion.deployed import site
from bench.fashion.deployed.deployments import DEPLOYMENTS
from bench.fashion.deployed.workspace import Workspace
from bench.fashion.runs import FIRST_WEIGHTS, Run
from bench.results import ROOT

_SETTLE_S, _IDLE_S = 5, 15
_FOR_ALL = {
    "TF_NUM_INTRAOP_THREADS": "1",
    "TF_NUM_INTEROP_THREADS": "1",
    "OMP_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
    # fabric-fl's built-in training sets these two, so all get them.
    "TF_MKL_OPTIMIZE_PRIMITIVE_MEMUSE": "0",
    "TF_ONEDNN_THREADPOOL_USE_CALLER_THREAD": "true",
    "FLWR_DISABLE_RUNTIME_DEPENDENCY_INSTALLATION": "1",
    "PYTHONUNBUFFERED": "1",
}


def time_deployment(run: Run, finish: Callable[..., None]) -> list[np.ndarray]:
    """Train a benchmark run in a deployment, and return the last weights. This process has its own network namespace.

    Raises:
        RuntimeError: A program has failed, or not every organisation has trained in every round.
    """
    namespace.add_second_address()
    deployment, space = DEPLOYMENTS[run.program], _workspace(run)
    deployment.prepare(space, run)
    figures: dict[str, object] = {"idle_cores": _idle_cores()} if deployment.has_servers else {}
    began, used = time.monotonic(), _processor_seconds()
    deployment.submit(space, run)
    space.wait_until(lambda: _times_of(site.ENDED))
    models, updates = _times_of(site.AGGREGATED), len(_times_of(site.TRAINED))
    if (len(models), updates) != (run.rounds, run.rounds * run.organisations):
        raise RuntimeError(f"there are {len(models)} models, from {updates} updates")
    if site.path("digest").exists():
        figures["digest"] = site.path("digest").read_text()
    finish(
        seconds=round(models[-1] - began, 1),
        first_model_seconds=round(models[0] - began, 1),
        processor_seconds=round(_processor_seconds() - used, 1),
        **figures,
    )
    return site.arrays(site.LAST_WEIGHTS)


def _workspace(run: Run) -> Workspace:
    """Create the deployment's folder, with the first weights and a file of images for each organisation."""
    folder = Path("deployment").resolve()
    folder.mkdir()
    os.environ[site.FOLDER_VARIABLE] = str(folder)
    Path(FIRST_WEIGHTS).rename(site.path(FIRST_WEIGHTS))
    site.path(site.EVENTS).touch()
    training, held_out = run.examples()
    for number, name in enumerate(training):
        np.savez(site.path(f"{number}.npz"), *training[name], *held_out[name])
    places = {"HOME": str(folder), "NVFLARE_POC_WORKSPACE": str(folder / "poc")}
    python = os.environ[run.python_variable] if run.python_variable else sys.executable
    return Workspace(folder, python, os.environ | _FOR_ALL | places | python_path(ROOT))


def _idle_cores() -> float:
    time.sleep(_SETTLE_S)
    used = _processor_seconds()
    time.sleep(_IDLE_S)
    return round((_processor_seconds() - used) / _IDLE_S, 3)


def _processor_seconds() -> float:
    """Return the processor time of the deployment. Its daemons are children of the meter, as this process is."""
    meter = os.getppid()
    return usage.processor_seconds(meter) - usage.own_processor_seconds(meter) - time.process_time()


def _times_of(event: str) -> list[float]:
    lines = site.path(site.EVENTS).read_text().split("\n")[:-1]  # A further line may be half written.
    return [moment for name, moment in map(json.loads, lines) if name == event]
