"""With a schema, `rmse` and `mae` have the column's unit. Tasks of 0.10.0 label them as scaled, with a conversion."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from network_in_memory import temporary_network

from fabric_fl.reporting.history import metrics_of_row
from fabric_fl.reporting.metric_rounding import Rounding
from fabric_fl.reporting.model_quality import outcome_of
from fabric_fl.sdk import creation
from fabric_fl.tasks.create import create_task
from fabric_fl.web.charts.line_charts import plots, sparkline

SCHEMA = """
columns:
- {name: heat, kind: number, low: -9, high: 9, usual: [-1, 1], decimals: 2}
- {name: life, kind: number, unit: cycles, low: 0, high: 900, usual: [230, 370]}
target: life
"""


@pytest.fixture
def plant(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    with temporary_network(["Plant"]) as network:
        yield network["Plant"]


@pytest.fixture
def create_as_before(plant, monkeypatch):
    """Return a function that creates the task `life` without `unit`, as 0.10.0 did."""

    def without_unit(ledger, store, msp_id, draft, notify):
        return create_task(ledger, store, msp_id, replace(draft, current={"unit": None}).as_new(), notify)

    def created(**fields):
        with monkeypatch.context() as patch:
            patch.setattr(creation, "create_task", without_unit)
            return plant.create_task("life", {"kind": "numpy-mlp"}, data="schema.yaml", **fields)

    return created


def test_errors_and_the_stop_rule_have_the_unit_of_the_column(plant):
    heat, noise = np.random.default_rng(0).normal(size=(2, 200)).round(2)
    engines = pd.DataFrame({"heat": heat, "life": np.rint(300 - 60 * heat + 10 * noise)})
    fields = {"rounds": 20, "learning_rate": 0.01, "metrics": ["mae"], "stop": {"metric": "mae", "target": 20}}
    plant.create_task("life", {"kind": "numpy-mlp"}, data="schema.yaml", seed=1, **fields)

    result = plant.train("life", engines[100:], holdout=engines[:100])

    error = abs(result.model.predict(engines[:100])["life"] - engines["life"][:100]).mean()
    assert result.history[-1]["mae"] == pytest.approx(error, abs=0.2)
    assert 2 < result.number < 20
    assert result.history[-3]["mae"] > 20 >= result.history[-2]["mae"]
    everywhere = plant.evaluate_everywhere("tested", result.committed, engines[:100], masking=False)
    assert "Scaled" not in f"{result.history}{everywhere}"
    assert f"{error:.2f}" in str(everywhere)
    for metrics in plant.evaluate(result.committed), plant.evaluate(result.committed, engines[:100]):
        del metrics["loss"]
        assert metrics == pytest.approx({"mae": error, "target_scale": 1, "mae_in_cycles": error}, rel=0.01)
    assert outcome_of(result.committed.task, {1: {"mae": 12_300_000}}, {}).sentence.endswith("off by 12.3 cycles.")


def test_a_continuation_of_a_scaled_task_stops_at_the_same_error(plant, create_as_before):
    stop = {"metric": "mae", "target": 0.2, "patience": 2, "min_delta": 0.01}
    first = create_as_before(stop=stop)
    assert plant.create_task("life", {"kind": "numpy-mlp"}, data="schema.yaml", stop=stop) == first

    inherited = plant.create_task("inherited", {"from": "life"}).stop
    named = plant.create_task("named", {"from": "life"}, stop={"target": 5}).stop

    assert (inherited.target, inherited.min_delta) == (14_000_000, 700_000)
    assert (named.target, named.min_delta) == (5_000_000, 700_000)


def test_tables_and_charts_give_the_factor_of_a_scaled_error(plant, create_as_before):
    heat, noise = np.random.default_rng(0).normal(size=(2, 200)).round(2)
    engines = pd.DataFrame({"heat": heat, "life": np.rint(300 - 60 * heat + 30 * noise)})
    create_as_before(rounds=1, metrics=["mae"])
    result = plant.train("life", engines[100:], holdout=engines[:100])
    error = abs(result.model.predict(engines[:100])["life"] - engines["life"][:100]).mean()
    assert 70 * result.history[0]["mae"] == pytest.approx(error, abs=0.2)
    everywhere = plant.evaluate_everywhere("tested", result.committed, engines[:100], masking=False)
    for table in result.history, result.history.by_organisation(), everywhere:
        assert "Scaled mae: 1 means 70 cycles." in str(table)
    measured, rounding = {1: metrics_of_row(result.history[0])}, Rounding.of(result.committed.task)
    conversions = {plot.metric: plot.conversion for plot in plots(measured, {}, rounding=rounding)}
    assert conversions == {"loss": "", "mae": "1 means 70 cycles"}
    assert sparkline(measured, rounding).metric == "scaled mae"


def test_evaluate_gives_the_real_error_beside_the_scaled_one_and_only_numbers(plant, create_as_before):
    heat, noise = np.random.default_rng(0).normal(size=(2, 200)).round(2)
    engines = pd.DataFrame({"heat": heat, "life": np.rint(300 - 60 * heat + 30 * noise)})
    create_as_before(rounds=1, metrics=["mae"])
    result = plant.train("life", engines[100:], holdout=engines[:100])
    error = abs(result.model.predict(engines[:100])["life"] - engines["life"][:100]).mean()

    for metrics in plant.evaluate(result.committed), plant.evaluate(result.committed, engines[:100]):
        assert metrics.pop("loss") > 0
        assert metrics == pytest.approx({"mae": error / 70, "target_scale": 70, "mae_in_cycles": error}, rel=0.01)
