"""The core runs without analyses, approvals, pages and table readers, and skips no check for lack of them."""

import json
import subprocess
import sys
from pathlib import Path

import core_alone
import pytest
from expected_warnings import require_expected_warnings

import fabric_fl as fl
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.learning import describe_mlp
from fabric_fl.workspace.approval_requests import RunInputs, request_approval
from fabric_fl.workspace.approvals import ON_PAPER, Approvals
from fabric_fl.workspace.folder import Workspace
from hlf.profile import ConnectionProfile

ROOT = Path(__file__).parents[2]
NAMES = ["North", "South", "East"]
JOBS = """
import sys
from concurrent.futures import ThreadPoolExecutor
import numpy as np
import fabric_fl as fl

def job(profile):
    x = np.random.default_rng(int(profile[-1])).normal(size=(40, 2))
    with fl.connect(profile) as me:
        try:
            return me.train(sys.argv[1], (x, x @ [1, 2]), holdout=0.2).number
        except fl.FabricFLError as error:
            return error.code

with ThreadPoolExecutor() as jobs:
    print(*jobs.map(job, sys.argv[2:]))
"""


def run_blocked(*arguments, example=None):
    command = [sys.executable, core_alone.__file__, *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=400)
    assert done.returncode == 0, done.stderr
    # TensorFlow's own log is silenced, and our calls add plain sentences only.
    assert not [line for line in done.stderr.splitlines() if "tensorflow/" in line or line.startswith("WARNING:fabric")]
    if example:
        require_expected_warnings([example], done.stderr)
    return done.stdout.splitlines()


@pytest.mark.tff
def test_the_digits_example_runs_with_only_the_core_modules():
    *_, accuracy = run_blocked(ROOT / "examples" / "digits.py", example="examples/digits.py")

    assert float(accuracy.split()[-1]) > 0.7


def test_starting_networks_loads_neither_fabrics_engine_nor_the_doctors_checks():
    program = "import sys, fabric_fl.network.lifecycle; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()

    assert {"fabric_fl.network.fabric.engine", "fabric_fl.network.doctor.run_checks"}.isdisjoint(loaded)


@pytest.fixture(scope="module")
def network():
    with fl.local_network(NAMES) as started:
        yield started


@pytest.fixture
def run_jobs(network, tmp_path):
    """Return a function that runs some organisations' jobs on the core alone, and returns how each has ended."""
    (tmp_path / "jobs.py").write_text(JOBS)
    return lambda task, *names: run_blocked(tmp_path / "jobs.py", task, *(network[name].profile for name in names))[0]


def create(network, task, **fields):
    network["North"].create_task(task, describe_mlp([2, 1], "mean_squared_error"), rounds=1, **fields)


def test_a_masked_task_keeps_its_disclosure_check(network, run_jobs):
    create(network, "masked", masking={"groups": 1})

    assert run_jobs("masked", *NAMES) == "1 1 1"
    private = ConnectionProfile.load(network["North"].profile).participant.private
    assert [earlier.task for earlier in DifferencingGuard(private).others()] == ["masked"]


def test_a_declined_task_sends_nothing(network, run_jobs):
    create(network, "declined", trainers=["South"], validators=["South"])
    south = network["South"]
    desk, part = Workspace(south.profile), RunInputs(ConnectionProfile.load(south.profile).participant)
    asked = request_approval(desk, south.ledger, "declined", part, "The data manager")
    Approvals(desk).decline("declined", asked.digest, "The approver", ON_PAPER, "Not for this purpose.")

    assert run_jobs("declined", "South") == "FL-APPROVAL-UNAVAILABLE"
    assert south.ledger.status("declined").absent == (south.msp_id,)


def test_a_profile_that_always_needs_approval_sends_nothing(network, run_jobs):
    create(network, "unapproved", trainers=["East"], validators=["East"])
    east = network["East"]
    settings = east.profile / "participant.json"
    settings.write_text(json.dumps(json.loads(settings.read_text()) | {"approval": "always"}))

    assert run_jobs("unapproved", "East") == "FL-APPROVAL-UNAVAILABLE"
    assert east.ledger.status("unapproved").absent == (east.msp_id,)
