"""The benchmark of a scored round counts what a task on devnet sends."""

import subprocess
import sys

from bench import costs, many
from bench.results import ROOT


def test_a_round_of_one_organisation_has_an_update_an_attestation_and_a_commit():
    cost = many.round_cost("devnet", 1, block_ms=0, rounds=2)

    assert cost[costs.COMMITS] == 1
    assert cost[costs.TRANSACTIONS] >= 3
    assert cost.keys() == {*costs.FIGURES, "jobs", "devnet"}


def test_an_unknown_checkout_is_rejected_before_anything_runs():
    command = [sys.executable, "-m", "bench.many", "devnet", "3", "--beside", "no-such-thing"]

    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert (ended.returncode, ended.stderr.partition(" is neither a checkout")[0]) == (1, "no-such-thing")
