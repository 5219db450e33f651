"""With a schema, `rmse` and `mae` are labelled as scaled, with a conversion that gives the predictions' real error."""

import numpy as np
import pandas as pd
import pytest
from network_in_memory import temporary_network

from fabric_fl.reporting.history import metrics_of_row
from fabric_fl.reporting.metric_rounding import Rounding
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


@pytest.mark.parametrize(
    ("stop", "warning"),
    [
        ({"metric": "rmse", "target": 14.0}, "`target` of 14 means 980 cycles; for 14 cycles, write 0.200000."),
        ({"metric": "mae", "patience": 2, "min_delta": 0.1}, "`min_delta` of 0.1 means 7 cycles"),
        ({"metric": "mae", "patience": 2}, ""),
    ],
)
def test_a_limit_on_a_scaled_metric_gets_its_conversion(stop, warning, plant, caplog):
    plant.create_task("life", {"kind": "numpy-mlp"}, data="schema.yaml", stop=stop)
    assert warning in caplog.text
    assert ("FL-WARN-SCALED-METRIC" in caplog.text) == bool(warning)


def test_tables_and_charts_give_the_factor_of_the_real_error(plant):
    heat, noise = np.random.default_rng(0).normal(size=(2, 200)).round(2)
    engines = pd.DataFrame({"heat": heat, "life": np.rint(300 - 60 * heat + 30 * noise)})
    plant.create_task("life", {"kind": "numpy-mlp"}, data="schema.yaml", rounds=1, metrics=["mae"])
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


def test_evaluate_gives_the_real_error_beside_the_scaled_one_and_only_numbers(plant):
    heat, noise = np.random.default_rng(0).normal(size=(2, 200)).round(2)
    engines = pd.DataFrame({"heat": heat, "life": np.rint(300 - 60 * heat + 30 * noise)})
    plant.create_task("life", {"kind": "numpy-mlp"}, data="schema.yaml", rounds=1, metrics=["mae"])
    result = plant.train("life", engines[100:], holdout=engines[:100])
    error = abs(result.model.predict(engines[:100])["life"] - engines["life"][:100]).mean()

    for metrics in plant.evaluate(result.committed), plant.evaluate(result.committed, engines[:100]):
        assert metrics.pop("loss") > 0
        assert metrics == pytest.approx({"mae": error / 70, "target_scale": 70, "mae_in_cycles": error}, rel=0.01)
