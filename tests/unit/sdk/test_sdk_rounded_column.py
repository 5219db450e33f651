"""A job does not join a task whose schema leaves nothing of one of its columns."""

import numpy as np
import pandas as pd
import pytest
from network_in_memory import NAMES, network_in_memory

from fabric_fl.learning import DataError

SCHEMA = """
columns:
- {name: debt, kind: number, low: 0, high: 100, usual: [0, 1]}
- {name: late, kind: yes-no}
target: late
"""
DRAW = np.random.default_rng(0)


def train(folder, debt):
    (folder / "schema.yaml").write_text(SCHEMA)
    table = pd.DataFrame({"debt": debt, "late": np.arange(90) % 2})
    with network_in_memory(folder, []) as network:
        network["North"].create_task("t", {"kind": "numpy-mlp"}, data=folder / "schema.yaml", rounds=1)
        try:
            return network.train("t", {name: table[n::3] for n, name in enumerate(NAMES)}).number
        except DataError:
            assert len(network["North"].ledger.status("t").absent) == len(NAMES)
            raise


def test_ratios_that_become_zeros_and_ones_stop_the_job_before_it_joins(tmp_path):
    with pytest.raises(DataError, match=r"debt: rounding makes \d+ of 30 values 0; add `decimals: 2`") as raised:
        train(tmp_path, DRAW.uniform(0.02, 0.6, 90).round(2))
    assert raised.value.code == "FL-DATA-DECIMALS"


@pytest.mark.parametrize("debt", [DRAW.uniform(0, 4, 90).round(1), np.tile([0.2, 0.8], 45), np.full(90, 0.4)])
def test_rounding_that_keeps_differences_is_no_obstacle(tmp_path, debt):
    assert train(tmp_path, debt) == 1
