"""The history of uneven organisations, losses in any unit, and results that are stored."""

import pickle

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory

from fabric_fl import FabricFLError
from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.aggregation.millionths import encode_metrics, is_capped, metric_values
from fabric_fl.coordinator import watch
from fabric_fl.learning import ModelDescription, TrainResult, describe_mlp
from fabric_fl.reporting.history import round_metrics
from fabric_fl.scoring.rounding import rounded_metrics
from fl_chaincode.records import Opening, Settlement


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    with network_in_memory(tmp_path_factory.mktemp("history"), [], SCALED) as started:
        yield started


def site(count, column, seed):
    x = np.random.default_rng(seed).normal(size=(count, 2))
    return x, (x[:, column] > 0).astype(int)


DATA = {"North": site(60, 0, 1), "South": site(60, 0, 2), "East": site(900, 1, 3)}
HELD_OUT = {"North": site(30, 0, 4), "South": site(20, 0, 5), "East": site(450, 1, 6)}


@pytest.fixture(scope="module")
def uneven(network):
    network["North"].create_task(
        "uneven", describe_mlp([2, 1]), rounds=2, masking=False, aggregation={"rule": "none"}, seed=1
    )
    return network.train("uneven", DATA, holdout=HELD_OUT)


def test_history_has_each_validator_and_the_accuracy_on_all_held_out_records(uneven, network):
    right = {name: (uneven.model.predict(x)[:, 0] > 0.5) == y for name, (x, y) in HELD_OUT.items()}
    pooled, own = np.concatenate(list(right.values())).mean(), sorted(hits.mean() for hits in right.values())
    row = uneven.history[-1]

    assert row["mean"]["accuracy"] == pytest.approx(pooled, abs=1e-6)
    assert (row["accuracy"], row["examples"]) == (pytest.approx(own[1], abs=1e-6), 30)
    assert pooled - row["accuracy"] > 0.2
    assert {name: (each["accuracy"], each["examples"]) for name, each in row["validators"].items()} == {
        name: (pytest.approx(hits.mean(), abs=1e-6), len(hits)) for name, hits in right.items()
    }
    assert f"{own[1]:.4f} ({own[0]:.4f} to {own[2]:.4f})" in str(uneven.history).splitlines()[2]
    frame = network["South"].history("uneven")
    assert list(frame.loc[2, ["accuracy_mean", "accuracy_min"]]) == pytest.approx([pooled, own[0]], abs=1e-6)


def test_a_local_figure_in_a_column_of_medians_is_marked(uneven):
    unsettled = {"model": 3, "round": 3, "loss": 0.25, "trainers": ("North",), "digest": "0" * 64}

    shown = str(type(uneven.history)([*uneven.history, unsettled]))

    assert shown.count("(local)") == shown.count("0.2500 (local)") == 1


def test_one_model_is_shown_at_each_organisation_with_both_means(uneven):
    right = {name: (uneven.model.predict(x)[:, 0] > 0.5) == y for name, (x, y) in HELD_OUT.items()}
    plain, pooled = np.mean([hits.mean() for hits in right.values()]), np.concatenate(list(right.values())).mean()

    table = uneven.history.by_organisation()

    assert (table.number, table["South"]["examples"], uneven.history.by_organisation(1).number) == (2, 20, 1)
    assert (table.mean["accuracy"], table.weighted_mean["accuracy"]) == pytest.approx((plain, pooled), abs=1e-6)
    assert [line.split()[:2] for line in str(table).splitlines()[3:5]] == [
        ["East", f"{right['East'].mean():.4f}"],
        ["mean", f"{plain:.4f}"],
    ]
    with pytest.raises(FabricFLError, match="no validator has measured model 3"):
        uneven.history.by_organisation(3)


def test_history_plots_the_median_and_the_range(uneven):
    pyplot = pytest.importorskip("matplotlib.pyplot")
    axes = uneven.history.plot("loss")
    pyplot.close(axes.figure)

    assert list(axes.lines[0].get_ydata()) == [row["loss"] for row in uneven.history]
    assert len(axes.collections) == 1
    with pytest.raises(FabricFLError, match="measured by auc"):
        uneven.history.plot("auc")


def test_a_result_is_pickled_without_the_data(uneven):
    content = pickle.dumps(uneven)
    restored = pickle.loads(content)

    assert (restored.digest, restored.history, str(restored.scores)) == (
        uneven.digest,
        uneven.history,
        str(uneven.scores),
    )
    np.testing.assert_array_equal(restored.model.predict(DATA["East"][0]), uneven.model.predict(DATA["East"][0]))
    assert b"Trainer" not in content


def test_watch_gives_ordinary_numbers_beside_millionths(uneven, network):
    *_, last = watch(network["East"].ledger, "uneven")

    assert last.values["loss"] == uneven.history[-1]["loss"] == last.metrics["loss"] / 1e6


def test_without_numbers_of_records_there_is_no_mean_and_late_openings_do_not_count():
    settled = Settlement("task", 1, 1, 0, {}, {}, ("A", "B"), {"loss": 200_000})
    losses = {"A": 200_000, "B": 500_000, "late": 900_000}
    openings = [Opening("task", 1, name, "", {}, {"loss": loss}) for name, loss in losses.items()]
    measured = round_metrics([settled], openings)[1]

    assert (measured.mean, measured.median) == ({}, {"loss": 0.2})
    assert measured.range("loss") == (0.2, 0.5)


def test_published_metrics_keep_their_value_and_order_at_any_scale():
    values = sorted(sign * 1.234567 * 10.0**power for sign in (1, -1) for power in (-40, -9, -7, -4, 6, 10, 40))
    opened = [encode_metrics({"loss": value}) for value in values]

    assert [metric_values(each)["loss"] for each in opened] == pytest.approx(values, rel=1e-9, abs=0)
    assert opened == sorted(opened, key=lambda each: each["loss.digits"])
    assert encode_metrics({"loss": 0.25, "accuracy": 0.0}) == {"accuracy": 0, "loss": 250_000}
    assert all(is_capped(metric_values(encode_metrics({"loss": value}))["loss"]) for value in (np.inf, np.nan))


@pytest.mark.parametrize("honest", [250_000, 40])
def test_digits_that_contradict_the_median_do_not_count(honest):
    assert metric_values(encode_metrics({"loss": 5e9}) | {"loss": honest}) == {"loss": honest / 1e6}


def test_a_masked_task_rounds_the_digits_too():
    opened = rounded_metrics(encode_metrics({"loss": 2.812345e10, "mae": 3.14159e-8, "accuracy": 0.0004}), 10**4)

    assert metric_values(opened) == {"accuracy": 0.0, "loss": 2.81e10, "mae": 3.14e-8}


class Scaled:
    """Moves one weight a part of the way to 1. The loss is in any unit, and rises again after the third model."""

    def __init__(self, step):
        self.unit, self.step = 1, step

    def check(self, _task, _model):
        pass

    def train(self, _task, _model, _seed):
        return TrainResult([np.array([-self.step])], num_examples=10)

    def evaluate(self, _task, model):
        return {"loss": self.unit * (0.1 + float(model.tensors.arrays()[0][0] - 1) ** 2)}

    def close(self):
        pass


SCALED = [Scaled(step) for step in (0.45, 0.35, 0.2)]


def test_stopping_best_and_scores_do_not_depend_on_the_unit(network):
    line = ModelDescription("line", "{}", "mean_squared_error", ModelBlob(Tensors.in_order([("w", np.zeros(1, "f"))])))
    north, contributions = network["North"], []
    for number, unit in enumerate((1, 3e10, 3e-9)):
        task = f"unit-{number}"
        north.create_task(task, line, rounds=20, stop={"patience": 2}, scoring={"rule": "leave-one-out"}, seed=1)
        for trainer in SCALED:
            trainer.unit = unit
        result = network.train(task, dict.fromkeys(NAMES))
        first = north.ledger.scores(task).rounds[0].settlement.scores
        contributions.append([first[me.msp_id] / first["Org1MSP"] for me in network.values()])

        assert north.best(task).number == north.ledger.status(task).head.best_j == 3
        assert 5 <= result.number <= 7
        expected = [unit * (0.1 + (j / 3 - 1) ** 2) for j in range(1, result.number + 1)]
        assert [row["loss"] for row in result.history] == pytest.approx(expected, rel=1e-3, abs=0)

    assert contributions[1:] == [pytest.approx(contributions[0], abs=0.01)] * 2
