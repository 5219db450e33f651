"""A second task changes nothing that a `Participant` gives for the first, and frees the first one's data."""

import gc
import sqlite3
import weakref
from contextlib import closing

import numpy as np
import pandas as pd
import pytest
from network_in_memory import temporary_network

import fabric_fl as fl
from fabric_fl.data import ReadingOptions

SCHEMA = """
columns:
- {name: age, kind: number, low: 0, high: 100, usual: [30, 70]}
- {name: sick, kind: yes-no}
target: sick
"""


@pytest.fixture
def me():
    with temporary_network(["North"]) as network:
        yield network["North"]


class Client:
    def __init__(self, data):
        self.data = data

    def fit(self, parameters, _config):
        return [parameters[0] + 1], len(self.data), {}


def with_fit(data):
    return {"data": data, "holdout": data, "model": [np.zeros(2)], "fit": lambda model, _: [model[0] + data[0]]}


@pytest.mark.parametrize("arguments", [with_fit, lambda data: {"client": Client(data)}], ids=["fit", "client"])
def test_the_first_model_keeps_its_type_without_keeping_its_data(me, arguments):
    data = np.ones(20)
    is_kept = weakref.ref(data)
    me.create_task("first", fl.weights_of([np.zeros(2)]), rounds=1)
    first = me.train("first", **arguments(data)).committed
    del data

    me.create_task("second", fl.weights_of({"w": np.zeros(3)}), rounds=1)
    me.train("second", np.ones(20), model={"w": np.zeros(3)}, fit=lambda model, _: {"w": model["w"] + 2})

    for model in me.module(first), me.result("first").model:
        assert type(model) is list
        assert model[0] == pytest.approx([1, 1])
    gc.collect()
    assert is_kept() is None


def test_predict_reads_a_record_as_the_models_task_does_or_else_as_the_latest(me, tmp_path):
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    models = {}
    for header in ("years", "jahre"):
        table = pd.DataFrame({header: range(10, 90), "sick": [age > 50 for age in range(10, 90)]})
        me.create_task(header, {"kind": "numpy-mlp"}, data=tmp_path / "schema.yaml", rounds=1)
        models[header] = me.train(header, table, reading=ReadingOptions(columns={header: "age"})).committed
        if header == "years":
            expected = me.predict(models["years"], {"years": 70})

    with closing(sqlite3.connect(":memory:")) as database:
        for header in ("years", "jahre", "age"):
            assert me.predict(models["years"], {header: 70}) == expected
            cursor = database.execute(f"SELECT 70 AS {header}")
            assert me.predict(models["years"], cursor)["yes"] == [expected["yes"]]
    assert me.predict(models["years"], {"years": 70}, task="years") == expected
    with pytest.raises(fl.FabricFLError, match="years"):
        me.predict(models["years"], {"years": 70}, task="jahre")
