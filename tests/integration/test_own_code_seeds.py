"""The seeds of own code follow from each organisation's secret, unless it asks for public ones."""

import random
from collections import defaultdict

import numpy as np
import pytest
from independent_round import H

import fabric_fl as fl
from fabric_fl.learning import NumpyTrainer, describe_mlp
from fabric_fl.learning.errors import OptionError
from fabric_fl.learning.seeding import seeded

NAMES = ["North", "South", "East"]
LINE = [np.zeros(2)]
X = np.random.default_rng(0).normal(size=(40, 2))
DATA = (X, (X[:, 0] > 0).astype(float))


@pytest.fixture(scope="module")
def networks():
    with fl.local_network(NAMES) as first, fl.local_network(NAMES) as second:
        yield first, second


def public_seed(lot, number, msp_id="Org1MSP"):
    return int(H("fl/train/v1", lot, number, msp_id)[:16], 16) >> 1


class Draws:
    """Own code that notes the numbers which it draws from the global generators."""

    def __init__(self):
        self.in_fit, self.in_evaluate, self.seeds = [], [], []

    @property
    def options(self):
        return {"model": LINE, "fit": self.train, "evaluate": self.measure, "examples": 5}

    def train(self, model, job):
        self.seeds.append(job.seed)
        return self.fit(model, {})[0]

    def measure(self, model, data):
        self.in_evaluate.append(np.random.rand())
        return {"loss": 1.0}

    def fit(self, parameters, config):
        self.in_fit.append((np.random.rand(), random.random()))
        return [parameters[0] + self.in_fit[-1]], 5, {}


def alone(network, task, **fields):
    network["North"].create_task(task, fl.weights_of(LINE), trainers=["North"], **{"rounds": 2} | fields)
    return network["North"]


def test_no_draw_of_fit_a_client_or_evaluate_recurs_in_another_network_task_or_round(networks):
    draws = Draws()
    for network in networks:
        alone(network, "one", seed=7).train("one", holdout=X, **draws.options)
        alone(network, "two", seed=7).train("two", client=draws)

    assert len({number for pair in draws.in_fit for number in pair}) == 2 * 2 * 2 * 2
    assert len(set(draws.in_evaluate)) == 2 * (1 + 2) < len(draws.in_evaluate)  # before joining, and in each round


@pytest.mark.parametrize("fields", [{}, {"masking": {"groups": 1}}], ids=["plain", "masked"])
def test_each_organisation_has_its_own_seed_which_a_restart_repeats(networks, fields):
    network, task, seeds, is_broken = networks[0], f"restart-{len(fields)}", defaultdict(list), [True]
    network["North"].create_task(task, fl.weights_of(LINE), rounds=1, min_updates=3, **fields)

    def fit(model, job):
        seeds[job.organisation].append(job.seed)
        if job.organisation == "North" and is_broken:
            raise ZeroDivisionError(is_broken.pop())
        return [model[0] + 1]

    with pytest.raises(ZeroDivisionError):
        network.train(task, model=LINE, fit=fit, examples=5)
    network.train(task, model=LINE, fit=fit, examples=5)

    assert seeds["North"][0] == seeds["North"][1]
    assert len({seed for own in seeds.values() for seed in own}) == 3


def first_draws(seed):
    return np.random.RandomState(seed).rand(), random.Random(seed).random()


@pytest.mark.parametrize("has_keras", [False, pytest.param(True, marks=pytest.mark.tff)])
def test_no_short_seed_gives_the_draws_of_python_or_numpy_and_a_restart_repeats_them(networks, has_keras):
    if has_keras:  # It seeds Python and numpy along with itself.
        from fabric_fl.learning.tff.runtime import tensorflow

        tensorflow().keras.utils  # noqa: B018 - This loads it.
    task, draws, first_words = f"long-{has_keras:d}", Draws(), []

    def fit(model, job):
        first_words.append(np.random.get_state()[1][0])  # After `np.random.seed(n)`, this is n.
        trained = draws.train(model, job)
        return trained if len(first_words) > 1 else 1 / 0

    def evaluate(model, data):
        assert first_draws(int(np.random.get_state()[1][0]))[0] != np.random.rand()
        return 1.0

    me, options = alone(networks[0], task, rounds=1), draws.options | {"fit": fit, "evaluate": evaluate}
    with pytest.raises(ZeroDivisionError):
        me.train(task, holdout=X, **options)
    me.train(task, holdout=X, **options)

    assert draws.in_fit[0] == draws.in_fit[1]
    assert set(draws.in_fit[0]).isdisjoint([*first_draws(draws.seeds[0]), *first_draws(int(first_words[0]))])


def test_the_last_bit_of_the_key_changes_all_draws():
    def drawn(key):
        with seeded(1, key):
            return {np.random.rand(), random.random()}

    assert len(drawn(0) | drawn(1) | drawn(2**255)) == 6


def test_a_trainer_can_ask_for_the_public_seeds(networks):
    draws = Draws()

    alone(networks[0], "asked").train("asked", holdout=X, public_seed=True, **draws.options)

    assert draws.seeds == [public_seed("asked", number) % 2**31 for number in (1, 2)]
    assert draws.in_fit == [first_draws(seed) for seed in draws.seeds]
    assert set(draws.in_evaluate) == {np.random.RandomState(0).rand()}


def test_a_simulation_with_a_seed_is_reproducible_and_warns_once(networks, caplog):
    def digest(network, task, seed, **options):
        network["North"].create_task(task, fl.weights_of(LINE), rounds=1, min_updates=3, seed=seed)
        return network.train(task, **Draws().options | {"evaluate": None}, **options).digest

    assert digest(networks[0], "unseeded", None) != digest(networks[1], "unseeded", None)
    assert digest(networks[0], "kept", 7, public_seed=False) != digest(networks[1], "kept", 7, public_seed=False)
    assert "subtract any noise" not in caplog.text
    assert digest(networks[0], "seeded", 7) == digest(networks[1], "seeded", 7)
    assert caplog.text.count("subtract any noise") == 2


class Custom(NumpyTrainer):
    def train(self, task, model, seed):
        self.seed = seed
        return super().train(task, model, seed)


def test_a_custom_trainer_gets_a_secret_seed_and_built_in_training_the_public_one(networks, caplog):
    def outcome(network, task, trainer, **options):
        with fl.connect(network["North"].profile, trainer=trainer) as me:
            me.create_task(
                task, describe_mlp([2, 3, 1]), trainers=["North"], rounds=1, masking=False, seed=7, own=["*1*"]
            )
            return me.run(task, **options).digest

    assert outcome(networks[0], "custom", Custom(DATA)) != outcome(networks[1], "custom", Custom(DATA))
    built_in = outcome(networks[0], "built-in", NumpyTrainer(DATA), public_seed=True)
    assert "subtract any noise" not in caplog.text
    assert outcome(networks[1], "built-in", NumpyTrainer(DATA)) == built_in
    assert outcome(networks[0], "public", trainer := Custom(DATA), public_seed=True) == built_in
    assert trainer.seed == public_seed("seed:7", 1)


def test_a_task_with_privacy_has_no_public_seeds():
    with fl.local_network(["North"]) as network:
        network.declare("care", {"North": DATA}, epsilon=3)
        fields = {"rounds": 1, "seed": 7, "purpose": "care", "privacy": {"epsilon": 3}}
        network["North"].create_task("noisy", describe_mlp([2, 1]), **fields)

        with pytest.raises(OptionError, match="has `privacy`, and with `public_seed`"):
            network.train("noisy", {"North": DATA}, public_seed=True)
        assert network.train("noisy", {"North": DATA}).number == 1
