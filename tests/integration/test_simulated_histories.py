"""Drawn histories: if a majority becomes healthy, the task ends in time and correctly, whatever has happened before.

`make soak` draws new seeds. A failure prints its history without the faults that it does not need, and a record. Add
that record to failed_histories.json, and see all of it with `python -m simulator 'RECORD'` in tests/support.
"""

import json
import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest
import simulator
from simulator.batch import run_seeds
from simulator.history import History
from soaking import SOAKING, times

FAILED = json.loads(Path(__file__).with_name("failed_histories.json").read_text())
HISTORIES = times(40, 5000)
FIRST_IN_CI = 120  # The first forty seeds have too few tasks with noise.


@pytest.mark.soak
@pytest.mark.timeout(times(1200, 4 * 3600))
def test_a_healthy_majority_ends_every_drawn_history(pytestconfig, record_property):
    first = int(pytestconfig.getoption("hypothesis_seed") or 0) * HISTORIES if SOAKING else FIRST_IN_CI
    totals, reports = Counter(), []
    for counts, report in run_seeds(range(first, first + HISTORIES)):
        totals += counts
        reports += [report] if report else []
    for name, value in {"count": HISTORIES, "seed": first, **totals}.items():
        record_property(name, value)

    assert not reports, "\n\n".join(reports)
    # Histories without faults or models, or with an excuse, would pass whatever the jobs did.
    assert totals["faults"] > 2 * HISTORIES
    assert totals["models"] > HISTORIES
    assert min(totals["noisy"] / 3, totals["questions"]) > HISTORIES / 15
    assert totals["healthy exchanges"] > HISTORIES / 10
    assert totals["documented waits"] < HISTORIES / 4


@pytest.mark.parametrize("name", FAILED)
def test_a_history_that_has_once_failed_ends_correctly(name):
    history = History.of_record(FAILED[name])

    assert not history.verdict.findings, history.report()
    # A correction can keep the jobs from coming to the last faults, but a renamed step must not cancel them all.
    assert not (faults := FAILED[name]["faults"]) or 2 * len(history.faults.caused) > len(faults)


@pytest.mark.parametrize("seed", [18, 21])
def test_a_history_with_noise_repeats(seed):
    assert History.of_seed(seed).lines == History.of_seed(seed).lines


def test_a_seed_and_its_record_repeat_a_history_exactly_in_another_process():
    history = History.of_seed(16)
    assert len(history.faults.caused) > 3

    for argument, hash_seed in (("16", "1"), (json.dumps(history.record()), "2")):
        printed = subprocess.run(
            [sys.executable, "-m", "simulator", argument],
            cwd=Path(simulator.__file__).parents[1],
            env=os.environ | {"PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        )
        assert printed.stdout.splitlines()[1:] == history.lines
