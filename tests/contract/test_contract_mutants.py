"""Mutation testing: the random walk detects wrong rules, and finds no fault in the real ones."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from mutants import MUTANTS
from soaking import times

import fl_chaincode

HERE = Path(__file__).parent
RULES = Path(fl_chaincode.__file__).parent
AT_LEAST = (18, 20)  # of the mutants


def test_all_mutants_are_different_and_fit_the_rules():
    assert (
        len({(mutant.file, mutant.right, mutant.wrong) for mutant in MUTANTS})
        == len({mutant.what for mutant in MUTANTS})
        == len(MUTANTS)
    )
    assert len(MUTANTS) >= AT_LEAST[1]
    for mutant in MUTANTS:
        assert (RULES / f"{mutant.file.replace('.', '/')}.py").read_text().count(mutant.right) == 1, mutant.what


@pytest.mark.timeout(1000)  # it walks for as long as the machine needs
@pytest.mark.soak
def test_the_walk_finds_the_mutants_and_nothing_wrong_with_the_right_rules(record_property):
    environment = {**os.environ, "PYTHONPATH": f"{HERE}:{HERE.parent / 'support'}"}
    command = [sys.executable, str(HERE / "mutant_runner.py"), str(times(12, 60))]
    done = subprocess.run(
        command, env=environment, capture_output=True, text=True, check=False, timeout=times(500, 900)
    )
    assert done.returncode == 0, done.stderr
    *answers, right = json.loads(done.stdout)
    assert right["found"] is None, right
    assert [answer["what"] for answer in answers] == [mutant.what for mutant in MUTANTS]
    assert [len(answer["changed"]) for answer in answers] == [1] * len(MUTANTS), "a mutant is one function"
    survivors = [answer["what"] for answer in answers if answer["found"] is None]
    record_property("count", len(MUTANTS))
    record_property("killed", len(MUTANTS) - len(survivors))
    record_property("survived", survivors)
    assert len(MUTANTS) - len(survivors) >= len(MUTANTS) * AT_LEAST[0] / AT_LEAST[1], survivors
