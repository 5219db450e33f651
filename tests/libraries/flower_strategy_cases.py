"""Which rule of a task gives the same models as a Flower strategy, and which strategies have none."""

import logging
import random
import shutil
import threading
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from flwr.app import ArrayRecord, MetricRecord
from flwr.common import ndarrays_to_parameters
from flwr.server import SimpleClientManager
from flwr.server import strategy as classic
from flwr.server.compat.grid_client_proxy import GridClientProxy
from flwr.serverapp import strategy as flower

from fabric_fl.flower.classic import Classic
from fabric_fl.flower.comparison import equivalent_of
from fabric_fl.flower.errors import FlowerAppError
from fabric_fl.flower.hooks import allow_messages
from fabric_fl.flower.task_setup import task_fields

ADAPTIVE = {"learning_rate": "0.1", "epsilon": "0.001", "initial_preconditioner_value": "0"}
PLAIN = {"step": "fedavg", "learning_rate": "1"}
ARRAYS = [np.linspace(-2, 2, 40, dtype=np.float32).reshape(8, 5), np.ones(5), np.arange(3)]
FIRST = {"initial_parameters": ndarrays_to_parameters(ARRAYS)}
HISTORY, BEST = {"losses": []}, None
OTHER_MODULE = type(shutil)("other_module_of_the_app")
OTHER_MODULE.notes = SimpleNamespace(rounds=set(), total=np.zeros(1))


def equivalent(strategy, nodes=7, rounds=12):
    allow_messages(1)
    ids = range(2, 2 + nodes)
    if isinstance(strategy, classic.Strategy):
        manager = SimpleClientManager()
        for node in ids:
            manager.register(GridClientProxy(node, None, 1))
        strategy = Classic(strategy, manager)
    return equivalent_of(strategy, {"initial_arrays": ArrayRecord(ARRAYS), "num_rounds": rounds}, ids)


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
        (classic.FedAvg(), PLAIN, None),
        (classic.FedProx(proximal_mu=0.1), PLAIN, None),
        (classic.FedAdagrad(tau=0.001, **FIRST), {"step": "fedadagrad", **ADAPTIVE}, None),
        (
            classic.FedAdam(tau=0.001, **FIRST),
            {"step": "fedadam", **ADAPTIVE, "beta_1": "0.9", "beta_2": "0.99", "bias_correction": 2},
            None,
        ),
        (classic.FedYogi(eta=0.1, **FIRST), {"step": "fedyogi", **ADAPTIVE, "beta_1": "0.9", "beta_2": "0.99"}, None),
        (classic.FedMedian(), PLAIN, {"rule": "median"}),
        (classic.FedTrimmedAvg(beta=0.3), PLAIN, {"rule": "trimmed-mean", "byzantine": 2}),
        (classic.Krum(num_malicious_clients=1), PLAIN, {"rule": "krum", "byzantine": 2}),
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


@pytest.mark.parametrize(
    ("strategy", "expected"),
    [(flower.FedAvg(), 2), (flower.FedMedian(), None), (flower.FedMedian(min_train_nodes=5), 5)],
)
def test_flowers_two_nodes_do_not_replace_the_default_that_the_median_needs(strategy, expected):
    assert (
        task_fields(strategy, equivalent(strategy), {"masking": False}, range(7), None).get("min_updates") == expected
    )


def test_classic_momentum_has_its_step():
    settings = equivalent(classic.FedAvgM(server_momentum=0.9, **FIRST))

    assert settings.server == {"step": "fedavgm", "learning_rate": "1", "momentum": "0.9"}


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


def test_a_trial_leaves_no_trace_in_the_apps_variables_logs_and_files(tmp_path, caplog):
    calls, log = 0, tmp_path / "log.csv"
    log.write_text("loss\n")

    class Collecting(flower.FedAvg):
        rounds = 0

        def aggregate_train(self, server_round, replies, seen=[]):  # noqa: B006 - Apps do that.
            global BEST
            nonlocal calls
            calls, BEST, type(self).rounds = calls + 1, random.random(), server_round
            for notes in (HISTORY["losses"], seen):
                notes.append(replies[0].content["metrics"]["loss"])
            OTHER_MODULE.notes.rounds.add(server_round)
            OTHER_MODULE.notes.total += 1
            logging.getLogger("app").warning("made up")
            with log.open("a") as file:
                file.write("made up\n")
            assert log.read_text().count("made up") == calls == len(seen)
            return super().aggregate_train(server_round, replies)

    generator = random.getstate()

    assert equivalent(Collecting(train_metrics_aggr_fn=lambda *_: pytest.fail("called"))).server == PLAIN
    assert (calls, BEST, HISTORY, Collecting.rounds) == (0, None, {"losses": []}, 0)
    assert Collecting.aggregate_train.__defaults__ == ([],)
    assert (OTHER_MODULE.notes.rounds, OTHER_MODULE.notes.total) == (set(), 0)
    assert (log.read_text(), caplog.text, random.getstate()) == ("loss\n", "", generator)


@pytest.mark.parametrize(
    "read",
    [
        lambda content: f"{content['about']['name']}",
        lambda content: content.config_records["about"]["name"].upper() + str(content["metrics"]["loss"] / 2),
        lambda content: ", ".join([content["about"]["name"], content["about"]["town"]]),
        lambda content: content.metric_records["timing"]["seconds"] + content.array_records["model"].count_bytes(),
    ],
    ids=["printed", "text-and-number", "texts", "other-names"],
)
def test_a_strategy_may_log_any_record_of_a_reply(read):
    assert equivalent(changing(lambda _, replies: [each for each in replies if read(each.content)])).server == PLAIN


def test_a_strategy_that_drops_flagged_replies_is_accepted_for_replies_without_the_flag():
    dropping = changing(lambda _, replies: [each for each in replies if not each.content["metrics"]["is_late"]])

    assert equivalent(dropping).unset_flags == ["is_late"]


class Choosing(flower.FedAvg):
    def configure_train(self, *arguments):
        return [each for each in super().configure_train(*arguments) if each.metadata.dst_node_id != 2]


class ChoosingClassic(classic.FedAvg):
    def configure_fit(self, server_round, parameters, client_manager):
        ((_, message), *_) = super().configure_fit(server_round, parameters, client_manager)
        return [(proxy, message) for proxy in random.sample(list(client_manager.all().values())[1:], 3)]


@pytest.mark.parametrize(
    ("strategy", "chooses"),
    [
        (flower.FedAvg(fraction_train=0.5), False),
        (classic.FedAvg(fraction_fit=0.5), False),
        (Choosing(), True),
        (ChoosingClassic(), True),
    ],
)
def test_a_lot_among_all_nodes_is_no_choice(strategy, chooses):
    assert equivalent(strategy, rounds=1).chooses_nodes is chooses


def test_a_strategy_that_stops_on_made_up_replies_is_compared_until_then():
    class Stopping(flower.FedAvg):
        limit = np.inf

        def configure_train(self, server_round, *arguments):
            return [] if server_round > 3 else super().configure_train(server_round, *arguments)

        def aggregate_train(self, server_round, replies):
            kept = [each for each in replies if abs(each.content["arrays"]["1"].numpy()).max() < self.limit]
            return super().aggregate_train(server_round, kept)

    assert equivalent(Stopping()).server == PLAIN
    Stopping.limit = 500  # Only huge updates show it.
    with pytest.raises(FlowerAppError, match="other models"):
        equivalent(Stopping())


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
    ],
)
def test_any_other_aggregation_is_refused_with_what_would_work(strategy):
    with pytest.raises(FlowerAppError, match=type(strategy).__name__) as refusal:
        equivalent(strategy, rounds=3)

    assert "use FedAvg, FedProx" in refusal.value.remedy


def test_an_aggregation_that_differs_only_in_a_late_round_is_refused():
    strategy = changing(lambda number, replies: replies[1:] if number == 51 else replies)

    with pytest.raises(FlowerAppError, match="Changing") as refusal:
        equivalent(strategy, rounds=60)

    assert "use FedAvg, FedProx" in refusal.value.remedy
