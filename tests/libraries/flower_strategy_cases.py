"""Which rule of a task gives the same models as a Flower strategy, and which strategies have none."""

import shutil
import threading
from pathlib import Path

import numpy as np
import pytest
from flwr.app import ArrayRecord, MetricRecord
from flwr.serverapp import strategy as flower

from fabric_fl.flower import FlowerAppError
from fabric_fl.flower.comparison import equivalent_of
from fabric_fl.flower.hooks import allow_messages

ADAPTIVE = {"learning_rate": "0.1", "epsilon": "0.001", "initial_preconditioner_value": "0"}
PLAIN = {"step": "fedavg", "learning_rate": "1"}


def equivalent(strategy, nodes=7, rounds=12):
    allow_messages(1)
    initial = ArrayRecord([np.linspace(-2, 2, 40, dtype=np.float32).reshape(8, 5), np.ones(5), np.arange(3)])
    return equivalent_of(strategy, {"initial_arrays": initial, "num_rounds": rounds}, range(2, 2 + nodes))


def changing(change):
    """Return a FedAvg whose `aggregate_train` first calls `change` with the round and the replies, to replace them."""

    class Changing(flower.FedAvg):
        def aggregate_train(self, server_round, replies):
            return super().aggregate_train(server_round, change(server_round, list(replies)))

    return Changing()


def counted(count):
    def change(_, replies):
        for reply in replies:
            reply.content["metrics"] = MetricRecord({"num-examples": count(reply.content["metrics"])})
        return replies

    return changing(change)


@pytest.mark.parametrize(
    ("strategy", "server", "rule"),
    [
        (flower.FedAvg(weighted_by_key="rows"), PLAIN, {"rule": "none"}),
        (flower.FedProx(proximal_mu=0.1), PLAIN, {"rule": "none"}),
        (flower.FedAvgM(server_momentum=0.9), {"step": "fedavgm", "learning_rate": "1", "momentum": "0.9"}, None),
        (flower.FedAdagrad(), {"step": "fedadagrad", **ADAPTIVE}, None),
        (
            flower.FedAdam(),
            {"step": "fedadam", **ADAPTIVE, "beta_1": "0.9", "beta_2": "0.99", "bias_correction": 2},
            None,
        ),
        (flower.FedYogi(eta=0.1), {"step": "fedyogi", **ADAPTIVE, "beta_1": "0.9", "beta_2": "0.99"}, None),
        (flower.FedMedian(), PLAIN, {"rule": "median"}),
        (flower.FedTrimmedAvg(beta=0.3), PLAIN, {"rule": "trimmed-mean", "byzantine": 2}),
        (flower.Krum(num_malicious_nodes=1), PLAIN, {"rule": "krum", "byzantine": 2}),
    ],
    ids=lambda value: type(value).__name__,
)
@pytest.mark.parametrize("rounds", [1, 12])
def test_flowers_strategies_have_their_rules(strategy, server, rule, rounds):
    settings = equivalent(strategy, rounds=rounds)

    assert (settings.server, settings.aggregation, settings.k, settings.is_weighted) == (
        server,
        rule or {"rule": "none"},
        7,
        True,
    )


@pytest.mark.parametrize("strategy", [flower.FedTrimmedAvg(beta=0.1), counted(lambda _: 1)], ids=["trims-none", "own"])
def test_a_plain_mean_counts_each_update_once(strategy):
    settings = equivalent(strategy)

    assert (settings.aggregation, settings.is_weighted) == ({"rule": "none"}, False)


def test_a_trial_saves_into_no_folder_of_the_app(tmp_path, monkeypatch):
    class Saving(flower.FedAvg):
        def aggregate_train(self, server_round, replies):
            for folder in (self.path, self.text, "runs/today"):
                Path(folder, "model").write_text("made up")
            Path(self.best).write_text(Path(self.best).read_text() + " and made up")
            return super().aggregate_train(server_round, replies)

    (tmp_path / "runs/today").mkdir(parents=True)
    monkeypatch.chdir(tmp_path)
    strategy = Saving()
    strategy.path, strategy.text = tmp_path, str(tmp_path / "runs")
    strategy.best = shutil.copy(__file__, tmp_path / "best")

    assert equivalent(strategy).server == PLAIN
    assert list(tmp_path.rglob("model")) == []
    assert strategy.best.read_text() == Path(__file__).read_text()


def test_a_strategy_that_needs_the_real_shapes_and_holds_a_lock_is_compared_and_stays_as_it_was():
    class Checking(flower.FedAvg):
        def aggregate_train(self, server_round, replies):
            arrays, metrics = super().aggregate_train(server_round, replies)
            self.seen.append(arrays["0"].numpy().reshape(8, 5))
            return arrays, metrics

    strategy = Checking(fraction_train=0.5, fraction_evaluate=0)
    strategy.seen, strategy.lock = [], threading.Lock()

    settings = equivalent(strategy)

    assert (settings.k, settings.evaluation, strategy.seen) == (3, None, [])


@pytest.mark.parametrize(
    "strategy",
    [
        flower.Bulyan(num_malicious_nodes=1),
        flower.MultiKrum(num_malicious_nodes=1, num_nodes_to_select=4),
        flower.QFedAvg(client_learning_rate=0.1),
        flower.DifferentialPrivacyServerSideFixedClipping(flower.FedAvg(), 0.01, 100.0, 7),
        flower.DifferentialPrivacyServerSideFixedClipping(flower.FedAvg(), 0.0, 1.0, 7),
        flower.DifferentialPrivacyServerSideFixedClipping(flower.FedAvg(), 0.0, 500.0, 7),
        changing(lambda _, replies: [each for each in replies if each.content["metrics"]["train_loss"] < 50]),
        counted(lambda metrics: metrics["num-examples"] * metrics["accuracy"]),
        counted(lambda metrics: min(metrics["num-examples"], 1000)),
        changing(lambda number, replies: replies[1:] if number == 51 else replies),
    ],
    ids=[
        "bulyan",
        "multi-krum",
        "qfedavg",
        "noise",
        "clipping",
        "wide-clipping",
        "by-loss",
        "by-metric",
        "capped",
        "late",
    ],
)
def test_any_other_aggregation_is_refused_with_what_would_work(strategy):
    with pytest.raises(FlowerAppError, match=type(strategy).__name__) as refusal:
        equivalent(strategy, rounds=60)

    assert "use FedAvg, FedProx" in refusal.value.remedy
