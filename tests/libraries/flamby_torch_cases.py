"""bench/flamby.py, at a small size and on made-up hospitals."""

import hashlib

import numpy as np
import pytest
from network_in_memory import network_in_memory

from bench import flamby


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """Four files in the form of UCI's. Each has 50 complete records, in which the age decides the diagnosis."""
    draw = np.random.default_rng(0)
    for name in flamby.HOSPITALS:
        table = draw.integers(0, 3, (51, len(flamby.COLUMNS)))
        table[:, 2], table[:, 0] = draw.integers(1, 5, 51), 40 + 20 * (table[:, -1] > 0)
        cells = table.astype(str)
        cells[0, 4] = cells[:, 11] = "?"
        text = "\n".join(map(",".join, cells)).encode()
        (tmp_path / f"processed.{name}.data").write_bytes(text)
        monkeypatch.setitem(flamby.HOSPITALS, name, hashlib.md5(text, usedforsecurity=False).hexdigest())
    return tmp_path


def test_each_hospital_is_split_and_standardised_by_itself_and_an_altered_file_is_rejected(folder):
    train, test = flamby.read(folder)

    assert (train["va"][0].shape, test["va"][0].shape) == ((33, 13), (17, 13))
    assert train["va"][0].mean(0).tolist() == pytest.approx([0] * 13, abs=1e-5)
    (folder / "processed.va.data").write_text("63,1")
    with pytest.raises(SystemExit, match=r"processed\.va\.data is missing or altered"):
        flamby.read(folder)


@pytest.mark.parametrize("name", ["FedYogi", "SCAFFOLD"])
def test_a_strategy_learns_the_diagnosis(folder, monkeypatch, name):
    monkeypatch.setattr(flamby, "ROUNDS", 2)
    monkeypatch.setattr(flamby, "STEPS", 30)
    training, server, published = flamby.STRATEGIES[name]
    faster = flamby.Strategy({**training, "learning_rate": 0.2}, server and {**server, "learning_rate": 0.5}, published)
    monkeypatch.setitem(flamby.STRATEGIES, name, faster)

    with network_in_memory(folder, [], names=list(flamby.HOSPITALS)) as network:
        assert flamby.accuracy(network, name, 42, flamby.read(folder)) > 0.8
