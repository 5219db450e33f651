"""Any tree of JAX is a model for own code, and an optimizer's state in it is never averaged in silence."""

import json
import re

import equinox as eqx
import jax
import jax.numpy as jnp
import numpy as np
import optax
import pytest
from flax import linen, nnx
from flax.training.train_state import TrainState
from own_tasks import OwnTask

import fabric_fl as fl
from fabric_fl.learning import ModelError

X = np.random.default_rng(0).normal(size=(60, 3)).astype("f4")
Y = X @ np.float32([[2], [-1], [0.5]])
DATA = {"North": (X[:20], Y[:20]), "South": (X[20:], Y[20:])}
DENSE, ADAM = linen.Dense(1), optax.adam(0.1)


def mlp():
    return eqx.nn.MLP(3, 1, 4, 1, key=jax.random.key(0))


def descend(net, x, y):
    slopes = eqx.filter_grad(lambda net: jnp.mean((jax.vmap(net)(x) - y) ** 2))(net)
    return eqx.apply_updates(net, jax.tree.map(lambda slope: -0.1 * slope, slopes))


def train_state():
    return TrainState.create(apply_fn=DENSE.apply, params=DENSE.init(jax.random.key(0), X), tx=ADAM)


@jax.jit
def adam_step(state, x, y):
    slopes = jax.grad(lambda params: jnp.mean((state.apply_fn(params, x) - y) ** 2))(state.params)
    return state.apply_gradients(grads=slopes)


def mean(north, south):
    return jax.tree.map(lambda a, b: (20 * a + 40 * b) / 60 if eqx.is_array(a) else a, north, south)


@pytest.fixture(scope="module")
def network():
    with fl.local_network(list(DATA)) as started:
        yield started


def test_an_equinox_module_is_averaged_as_by_plain_fedavg(network):
    expected = mlp()
    for _ in range(2):
        expected = mean(*(descend(expected, *data) for data in DATA.values()))

    network["North"].create_task("equinox", fl.weights_of(mlp()), rounds=2)
    result = network.train("equinox", DATA, model=mlp(), fit=lambda net, job: descend(net, *job.data))

    np.testing.assert_allclose(jax.vmap(result.model)(X), jax.vmap(expected)(X), atol=1e-5)


def test_of_a_train_state_only_the_parameters_are_averaged(network):
    states = [train_state()] * 2
    for _ in range(3):
        states = [adam_step(state, *data) for state, data in zip(states, DATA.values(), strict=True)]
        states = [state.replace(params=mean(states[0].params, states[1].params)) for state in states]

    network["North"].create_task("flax", fl.weights_of(train_state()), rounds=3)
    result = network.train("flax", DATA, model=train_state(), fit=lambda state, job: adam_step(state, *job.data))

    assert len(result.committed.tensors.names) == 2
    own, expected = (jax.tree.leaves((each.params, each.opt_state, each.step)) for each in (result.model, states[0]))
    for array, wanted in zip(own, expected, strict=True):
        np.testing.assert_allclose(array, wanted, rtol=1e-5, atol=1e-5)


def test_a_module_in_a_dict_keeps_its_settings_and_keys_and_the_optimizer_beside_it_is_local(tmp_path):
    net, seen = eqx.nn.Sequential([eqx.nn.Linear(3, 1, key=jax.random.key(0)), eqx.nn.Dropout(0.1)]), []
    model = {"net": net, "adam": ADAM.init(eqx.filter(net, eqx.is_array)), "keys": jax.random.split(jax.random.key(1))}

    def fit(model, job):
        seen.append(model)
        moved = jax.tree.map(lambda leaf: leaf + 1 if eqx.is_array(leaf) else leaf, model | {"keys": None})
        return moved | {"keys": jax.random.split(model["keys"][0])}

    task = OwnTask(tmp_path, model)
    task.rounds(2, (X, Y), model=model, fit=fit)

    assert task.names == ["net.layers.0.weight", "net.layers.0.bias"]
    assert seen[1]["net"].layers[1].p == 0.1
    assert (seen[1]["adam"][0].count, seen[1]["adam"][0].mu.layers[0].bias) == (1, 1)
    assert (seen[1]["keys"] == jax.random.split(model["keys"][0])).all()


@pytest.mark.parametrize("optimizer", [ADAM, optax.MultiSteps(optax.sgd(0.1, 0.9), 2)], ids=["adam", "nested"])
def test_an_optimizers_state_among_plain_arrays_gets_a_warning_whose_remedies_work(tmp_path, caplog, optimizer):
    params = {"w": jnp.zeros(3)}
    model = [params, {"mine": optimizer.init(params)}]
    averaged = OwnTask(tmp_path, model)
    caplog.clear()

    averaged.trainer((X, Y), model=model, fit=print)

    patterns = json.loads(re.search(r"averages an optimizer's state.*local=(\[.*\])\)", caplog.text)[1])
    caplog.clear()
    assert OwnTask(tmp_path, model, {"local": patterns}).names == ["0.w"]
    assert OwnTask(tmp_path, model, {"send": "1.*"}).names == averaged.names
    assert not caplog.text


class Tied(nnx.Module):
    def __init__(self):
        rngs = nnx.Rngs(0)
        self.first, self.second = (nnx.Linear(3, 3, use_bias=False, rngs=rngs) for _ in range(2))
        self.second.kernel = self.first.kernel
        self.norm, self.dropout = nnx.BatchNorm(3, rngs=rngs), nnx.Dropout(0.2, rngs=rngs)

    def __call__(self, x):
        return self.second(self.dropout(self.norm(self.first(x)))).sum(1, keepdims=True)


def with_optimizer():
    net = Tied()
    return {"net": net, "optimizer": nnx.Optimizer(net, ADAM, wrt=nnx.Param)}


@nnx.jit
def step_in_place(model, x, y):
    model["optimizer"].update(model["net"], nnx.grad(lambda net: jnp.mean((net(x) - y) ** 2))(model["net"]))


def test_nnx_trains_in_place_with_a_tied_weight_and_its_own_optimizer_and_dropout(network):
    sites, shared = [with_optimizer(), with_optimizer()], (nnx.Param, nnx.BatchStat)
    for _ in range(3):
        for site, data in zip(sites, DATA.values(), strict=True):
            step_in_place(site, *data)
        average = mean(*(nnx.state(site["net"], shared) for site in sites))
        for site in sites:
            nnx.update(site["net"], average)

    network["North"].create_task("nnx", fl.weights_of(with_optimizer), rounds=3)
    result = network.train("nnx", DATA, model=with_optimizer, fit=lambda model, job: step_in_place(model, *job.data))

    net = result.model["net"]
    assert len(result.committed.tensors.names) == 5
    assert net.second.kernel is net.first.kernel
    assert result.model["optimizer"].step[...] == 3
    for array, wanted in zip(*map(jax.tree.leaves, (nnx.state(net, shared), average)), strict=True):
        np.testing.assert_allclose(array, wanted, atol=1e-5)


def test_callable_objects_are_told_from_builders():
    class AnyInput(eqx.Module):
        weight: jax.Array

        def __call__(self, *inputs):
            raise AssertionError

    for model in (AnyInput(jnp.zeros(2)), jax.tree_util.Partial(list, [jnp.zeros(2)]), eqx.filter_jit(lambda: [X])):
        assert len(fl.weights_of(model).initial.tensors.names) == 1
    with pytest.raises(ModelError, match="but a Dense") as raised:
        fl.weights_of(DENSE)
    assert "what `init` returns in Flax Linen" in raised.value.remedy
