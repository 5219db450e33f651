"""Copies of records in a task with noise: checks that every library's training must pass."""

import numpy as np
import pytest
from network_in_memory import network_in_memory

from fabric_fl.learning import DataError

_RANDOM = np.random.default_rng(0)
X = _RANDOM.normal(size=(70, 4)).astype("float32")
Y = (X[:, 0] > 0).astype("int64")
CATEGORIES = _RANDOM.integers(0, 2, (70, 4)).astype("float32")  # Different people have equal rows.
DECLARED = np.arange(60)
COPIES = {
    "tiled": np.tile(DECLARED, 5),
    "repeated": np.repeat(DECLARED, 2),
    "oversampled": _RANDOM.permutation(np.concatenate([DECLARED, np.flatnonzero(Y[:60])[:6]])),
    "resampled": _RANDOM.integers(0, 60, 120),
}


def train_with_noise(folder, model, data, /, declared=(X[:60], Y[:60]), fields=None, **options):
    """Train a task of one round; return the warnings of copies. After an error, nothing may have been charged."""
    notices = []
    with network_in_memory(folder, notices, names=["North"]) as network:
        me = network["North"]
        me.declare("care", declared, epsilon=3)
        me.create_task("t", model, purpose="care", privacy={"epsilon": 3}, rounds=1, **fields or {})
        try:
            me.train("t", data, accept=("noisy-model", "holdout-share"), **options)
        except DataError:
            assert not any(me.ledger.budgets(me.msp_id)[0].spent)
            raise
        assert me.ledger.status("t").finished
    return [str(notice) for notice in notices if notice.code == "FL-WARN-COPIES"]


class CopyChecks:
    """A subclass has the fixture `train`, which takes (x, y) and the further arguments of `train_with_noise`."""

    @pytest.mark.parametrize("kind", COPIES)
    def test_copies_beyond_the_declaration_are_refused(self, train, kind):
        rows = COPIES[kind]
        found = f"has {len(rows)} examples, of which only {len(set(rows))} differ, and has declared 60"

        with pytest.raises(DataError, match=found) as raised:
            train((X[rows], Y[rows]))

        assert raised.value.code == "FL-DATA-COPIES"
        assert "`epochs`" in raised.value.remedy

    def test_a_held_out_share_does_not_hide_copies(self, train):
        rows = COPIES["oversampled"]

        with pytest.raises(DataError, match="has 66 examples"):
            train((X[rows], Y[rows]), holdout=0.3)

    @pytest.mark.parametrize("kind", ["tiled", "resampled"])
    def test_copies_that_were_declared_get_a_warning(self, train, kind):
        data = X[COPIES[kind]], Y[COPIES[kind]]

        (warning,) = train(data, declared=data)

        assert f"of which only {len(set(COPIES[kind]))} differ" in warning

    @pytest.mark.parametrize("x", [X, CATEGORIES], ids=["measurements", "categories"])
    def test_a_table_that_has_grown_trains_with_a_warning(self, train, x):
        (warning,) = train((x[:65], Y[:65]), declared=(x[:60], Y[:60]))

        assert "has 65 examples, and has declared 60" in warning

    def test_equal_rows_of_different_people_train_without_a_warning(self, train):
        assert train((CATEGORIES, Y), declared=(CATEGORIES, Y)) == []
