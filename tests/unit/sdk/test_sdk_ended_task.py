"""A call for an ended task returns its model only for the records with which the organisation has trained."""

import numpy as np
import pandas as pd
import pytest
from network_in_memory import network_in_memory

import fabric_fl as fl
from fabric_fl.tasks.cancel import end_task

X = np.random.default_rng(0).normal(size=(30, 2))
Y = X @ [1.0, -2.0]
SCHEMA = """columns:
- {name: age, kind: number, low: 18, high: 100, usual: [30, 70]}
- {name: ill, kind: yes-no}
target: ill
"""
ORDER = np.random.default_rng(1).permutation(30)


def fit(model, _job):
    return {"w": model["w"] + 1}


@pytest.fixture
def said():
    return []


@pytest.fixture
def train(tmp_path, said):
    with network_in_memory(tmp_path, said, names=["North"]) as network:
        network["North"].create_task("task", fl.weights_of({"w": np.zeros(2)}), rounds=2, masking=False)
        yield lambda data, fit=fit: network["North"].train("task", data, model={"w": np.zeros(2)}, fit=fit)


def has_warned(said):
    return any(notice.code == "FL-WARN-TASK-ENDED" for notice in said)


def test_the_same_records_get_the_model_without_a_warning_in_any_order_and_container(train, said):
    first = train((X, Y))

    for same in ((X, Y), (X[ORDER], Y[ORDER]), [X.astype("f4"), Y], (pd.DataFrame(X), pd.Series(Y))):
        assert train(same).digest == first.digest
    assert not has_warned(said)


def test_arrays_that_fit_has_changed_in_place_count_as_the_same_records(train, said):
    def centring(model, job):
        job.data[0][:] -= job.data[0].mean(axis=0)
        return fit(model, job)

    first = train(own := (X.copy(), Y), centring)

    assert train(own, centring).digest == train((X, Y), centring).digest == first.digest
    assert not has_warned(said)
    with pytest.raises(fl.FabricFLError, match="FL-DATA-ENDED"):
        train((X, -Y))


def test_other_records_are_an_error_that_names_the_result(train):
    train((X, Y))

    for other in ((X, -Y), (X[1:], Y[1:]), (X, Y[ORDER]), (np.tile(X, (2, 1)), np.tile(Y, 2))):
        with pytest.raises(fl.FabricFLError, match=r"(?s)FL-DATA-ENDED.*me\.result\('task'\)"):
            train(other)


def test_a_frame_with_texts_is_compared_too(train):
    frame = pd.DataFrame({"text": [f"note {number}" for number in range(30)], "y": Y})
    train(frame)

    train(frame.iloc[ORDER])
    with pytest.raises(fl.FabricFLError, match="FL-DATA-ENDED"):
        train(frame.assign(text="other"))


def test_a_table_is_compared_by_its_records(tmp_path):
    (schema := tmp_path / "schema.yaml").write_text(SCHEMA)
    frame = pd.DataFrame({"age": np.arange(20, 80), "ill": ["yes", "no", "no"] * 20})
    with network_in_memory(tmp_path, said := [], names=["North"]) as network:
        me = network["North"]
        me.create_task("table", data=str(schema), rounds=1, masking=False)
        first = me.train("table", frame, holdout=0.2)

        assert me.train("table", frame[::-1], holdout=0.2).digest == first.digest
        assert not has_warned(said)
        with pytest.raises(fl.FabricFLError, match="FL-DATA-ENDED"):
            me.train("table", frame.assign(age=frame["age"] + 1), holdout=0.2)


def test_a_data_set_may_augment_its_records_and_so_gets_only_the_warning(train, said):
    class Augmenting:
        def __len__(self):
            return 30

        def __getitem__(self, position):
            pytest.fail("reading could change its state")

    first = train(Augmenting())

    assert train(Augmenting()).digest == train((X, Y)).digest == first.digest
    assert has_warned(said)


def test_a_job_that_was_refused_for_its_records_does_not_make_the_earlier_ones_wrong(tmp_path, said):
    def failing(model, job):
        if job.round > 1:
            raise ValueError("not now")
        return fit(model, job)

    with network_in_memory(tmp_path, said, names=["North"]) as network:
        me, code = network["North"], {"model": {"w": np.zeros(2)}, "fit": failing}
        me.create_task("task", fl.weights_of(code["model"]), rounds=3, masking=False)
        for data in (X, Y), (X + 1, Y):
            with pytest.raises(Exception, match="not now"):
                me.train("task", data, **code)
        me.ledger.cancel_task("task")
        end_task(me.ledger, "task")

        assert me.train("task", (X, Y), **code).number == 1
    assert has_warned(said)
