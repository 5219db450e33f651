"""What a user's own PyTorch module holds after a call, and what happens if the user's code removes its layers."""

import copy
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import torch
from network_in_memory import NAMES, network_in_memory
from own_tasks import OwnTask
from torch import nn
from torch.nn.utils import prune
from torch.utils.data import DataLoader, TensorDataset

import fabric_fl as fl
from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.learning import ModelError
from fabric_fl.learning.errors import TrainerError

X = torch.randn(120, 4, generator=torch.Generator().manual_seed(0))
Y = (X[:, 0] > 0).long()
DATA = {name: (X[n::3], Y[n::3]) for n, name in enumerate(NAMES)}


def build():
    torch.manual_seed(0)
    return nn.Sequential(nn.Linear(4, 4), nn.BatchNorm1d(4), nn.Linear(4, 2))


def step(net, data=(X, Y)):
    optimizer = torch.optim.SGD(net.parameters(), 0.3)
    optimizer.zero_grad()
    nn.functional.cross_entropy(net(data[0]), data[1]).backward()
    optimizer.step()


def fit(net, job):
    step(net, job.data if isinstance(job.data, tuple) else (X, Y))


def evaluate(net, data):
    return {"loss": nn.functional.cross_entropy(net(data[0]), data[1]).item()}


def weights(net):
    return torch.cat([value.detach().flatten() for value in net.state_dict().values() if value.is_floating_point()])


def codes(caplog):
    return [record.code for record in caplog.records]


@pytest.fixture
def network(tmp_path):
    with network_in_memory(tmp_path, []) as network:
        yield network


@pytest.fixture
def me(tmp_path):
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        yield network["North"]


@pytest.mark.parametrize(
    ("fields", "options"),
    [
        ({}, {"fit": fit, "evaluate": evaluate, "holdout": 0.3}),
        ({"masking": True}, {"fit": fit, "model_only": True}),
        ({"input": (4,), "loss": "sparse_categorical_crossentropy_from_logits"}, {"holdout": 0.3}),
    ],
    ids=["scored", "masked", "built-in loop"],
)
def test_each_organisations_module_ends_with_the_global_model(network, fields, options):
    nets = {name: build() for name in NAMES}
    network["North"].create_task("t", build() if "input" in fields else fl.weights_of(build), rounds=2, **fields)

    with ThreadPoolExecutor(3) as pool:
        results = list(pool.map(lambda name: network[name].train("t", DATA[name], model=nets[name], **options), NAMES))

    held = [weights(net) for net in nets.values()]
    assert all(torch.equal(own, weights(results[0].model)) for own in held)
    assert not torch.equal(held[0], weights(build()))


def test_a_stopped_job_leaves_the_last_committed_model_and_its_own_local_arrays(me):
    net, stop, trained = build(), threading.Event(), []

    def stopping(net, job):
        fit(net, job)
        trained.append(copy.deepcopy(net))
        if job.round == 2:
            stop.set()

    me.create_task("t", fl.weights_of(net, local=["2.*"]), rounds=3)
    result = me.train("t", (X, Y), model=net, fit=stopping, stop=stop)

    assert result.number == 1
    assert torch.allclose(net[0].weight, trained[0][0].weight, atol=1e-6)
    assert torch.equal(net[2].weight, trained[1][2].weight)


@pytest.mark.parametrize("is_described", [False, True], ids=["own fit", "built-in loop"])
def test_a_call_for_an_ended_task_gives_the_module_the_global_model(me, is_described):
    net, code = build(), {} if is_described else {"fit": fit, "evaluate": evaluate}
    described = {"input": (4,), "loss": "sparse_categorical_crossentropy_from_logits"} if is_described else {}
    me.create_task("t", net if is_described else fl.weights_of(net), rounds=1, **described)
    me.train("t", (X, Y), holdout=0.3, model=net, **code)
    committed = weights(net)
    step(net)

    me.train("t", (X, Y), holdout=0.3, model=net, **code)

    assert torch.equal(weights(net), committed)


def test_a_result_keeps_its_changes_if_each_built_model_has_the_same_frozen_backbone(me):
    backbone = nn.Linear(4, 4).requires_grad_(False)

    def build():
        return {"backbone": backbone, "head": nn.Linear(4, 1)}

    def fit(model, _job):
        model["head"].bias.data += 1

    me.create_task("shared", fl.weights_of(build()), rounds=1)
    result = me.train("shared", model=build, fit=fit, examples=10)
    result.model["head"].bias.data.fill_(7)

    me.module(result.committed)

    assert result.model["head"].bias.item() == 7


def test_a_loop_may_train_an_earlier_result_under_its_name(me):
    me.create_task("first", fl.weights_of(build), rounds=1)
    first = me.train("first", (X, Y), model=build, fit=fit)
    net, before = first.model, weights(first.model)
    me.create_task("second", fl.weights_of(first.model), rounds=2)

    for _ in me.rounds("second", first.model, examples=120):
        step(first.model)

    assert torch.equal(weights(net), weights(me.result("second").model))
    assert torch.equal(weights(first.model), before)


@pytest.mark.parametrize("is_built", [False, True], ids=["object", "function"])
def test_fit_and_evaluate_may_name_the_earlier_result_that_they_train(me, is_built):
    me.create_task("first", fl.weights_of(build), rounds=1)
    first = me.train("first", (X, Y), model=build, fit=fit)
    net, before = first.model, weights(first.model)
    me.create_task("second", fl.weights_of(first.model), rounds=2)
    code = {"fit": lambda *_: step(first.model), "evaluate": lambda _, data: evaluate(first.model, data)}

    second = me.train("second", (X, Y), holdout=(X, Y), model=(lambda: net) if is_built else net, **code)

    assert second.history[-1]["loss"] == pytest.approx(evaluate(second.model.eval(), (X, Y))["loss"], abs=1e-3)
    assert torch.equal(weights(first.model), before)


def test_a_repeated_first_round_starts_from_the_initial_local_arrays(tmp_path):
    net, seen = build(), []
    task = OwnTask(tmp_path, net, {"local": ["2.*"]})

    def noting(net, job):
        seen.append(weights(net[2]))
        fit(net, job)
        if len(seen) == 1:
            raise MemoryError

    with pytest.raises(MemoryError):
        task.update((X, Y), model=net, fit=noting)
    for model in (net, net, build):
        task.update((X, Y), model=model, fit=noting)

    assert [torch.equal(each, weights(build()[2])) for each in seen] == [True] * 4


def test_an_evaluate_that_fuses_layers_stops_the_job_before_it_joins(tmp_path):
    def fusing(net, data):
        net[0], net[1] = nn.utils.fuse_linear_bn_eval(net[0], net[1]), nn.Identity()
        return evaluate(net, data)

    with pytest.raises(TrainerError, match=r"`evaluate` has removed 1\.weight and 3 more") as raised:
        OwnTask(tmp_path, build()).trainer((X, Y), (X, Y), model=build, fit=fit, evaluate=fusing)

    assert "copy" in raised.value.remedy


def test_a_fit_may_drop_a_head_until_a_load_would_change_it(tmp_path, caplog):
    def with_head():
        return build().append(nn.Linear(2, 9))

    def dropping(net, job):
        net[3] = nn.Identity()
        fit(net, job)

    task = OwnTask(tmp_path, with_head())
    trainer = task.trainer((X, Y), (X, Y), model=with_head, fit=dropping, evaluate=evaluate)
    for number in (1, 2):
        trainer.train(task.training.for_round(number), task.initial, number)
        trainer.evaluate(task.training, task.initial)
    assert codes(caplog) == ["FL-WARN-NOT-TRAINED"]

    trained_elsewhere = ModelBlob(Tensors({name: array + 1 for name, array in task.initial.tensors.items()}))
    with pytest.raises(TrainerError, match=r"has removed 3\.weight and 1 more from the module"):
        trainer.train(task.training.for_round(3), trained_elsewhere, 3)


def test_a_layer_that_the_last_fit_removes_does_not_fail_the_call(me):
    def dropping(net, job):
        fit(net, job)
        net[2] = nn.Identity()

    net = build()
    me.create_task("t", fl.weights_of(net), rounds=1, server={"step": "fedavg", "learning_rate": "0.5"})
    me.train("t", (X, Y), model=net, fit=dropping)

    expected = build()
    step(expected)
    assert torch.allclose(net[0].weight, (expected[0].weight + build()[0].weight) / 2, atol=1e-6)


def test_pruning_only_renames_a_weight(tmp_path, caplog):
    def pruning(net, job):
        if not prune.is_pruned(net):
            prune.identity(net[0], "weight")
        fit(net, job)

    first, second = OwnTask(tmp_path, build()).rounds(2, (X, Y), (X, Y), model=build, fit=pruning, evaluate=evaluate)

    assert all((one == other).all() for one, other in zip(first.arrays(), second.arrays(), strict=True))
    assert "FL-WARN-NOT-TRAINED" not in codes(caplog)


class Filtered(nn.Module):
    def __init__(self):
        super().__init__()
        self.spectrum, self.head = nn.Parameter(torch.ones(3, dtype=torch.cfloat)), nn.Linear(4, 2)

    def forward(self, x):
        return self.head(torch.fft.irfft(torch.fft.rfft(x) * self.spectrum))


@pytest.mark.parametrize("training", [{}, {"algorithm": "fedprox", "mu": 0.1}])
def test_a_complex_parameter_trains_as_in_one_process(tmp_path, training):
    def with_penalty(net, job):
        assert job.penalty() == 0
        step(net)

    net = Filtered()
    expected = copy.deepcopy(net)
    step(expected)
    step(expected)
    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("task", fl.weights_of(net), rounds=2, training=training)
        result = network.train("task", DATA, holdout=DATA, model=net, fit=with_penalty, evaluate=loss_of)

    assert expected.spectrum.imag.abs().max() > 1e-4
    torch.testing.assert_close(result.model.spectrum, expected.spectrum)


def loss_of(net, data):
    return nn.functional.cross_entropy(net(data[0]), data[1]).item()


def test_a_complex_parameter_gets_neither_noise_nor_a_described_task(tmp_path):
    assert "spectrum is complex" in fl.weights_of(Filtered()).noise_obstacle
    with network_in_memory(tmp_path, []) as network, pytest.raises(ModelError, match=r"(?s)is complex.*weights_of"):
        network["North"].create_task("task", Filtered(), input=4, loss=nn.CrossEntropyLoss())


@pytest.mark.parametrize("is_described", [False, True])
@pytest.mark.parametrize("error", [KeyError, KeyboardInterrupt])
def test_the_module_has_the_newest_global_model_after_an_exception(tmp_path, is_described, error):
    def failing(net, job):
        step(net)
        if job.round == 2:
            raise error

    net, expected = build(), build()
    step(expected)
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        first = {"model": net, "input": 4, "loss": nn.CrossEntropyLoss()} if is_described else {}
        network["North"].create_task("task", **first or {"model": fl.weights_of(net)}, rounds=3, masking=False)
        with pytest.raises(error):
            network["North"].train("task", (X, Y), model=net, fit=failing)

    torch.testing.assert_close(list(net.parameters()), list(expected.parameters()))


@pytest.mark.parametrize(
    ("own", "named", "sizes"),
    [([40], None, [40] * 3), ([40], 16, [16] * 7 + [8]), ([], None, [16] * 7 + [8]), ([], 30, [30] * 4)],
)
def test_a_loader_keeps_its_batch_size_in_the_built_in_loop_unless_one_is_named(tmp_path, own, named, sizes):
    net, seen = build(), []
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        me = network["North"]
        me.create_task("task", net, input=4, loss=nn.CrossEntropyLoss(), rounds=1, batch_size=named, masking=False)
        net.register_forward_pre_hook(lambda layer, inputs: seen.append(len(inputs[0])) if layer.training else None)
        me.train("task", DataLoader(TensorDataset(X, Y), *own), model=net)

    assert seen[-len(sizes) :] == sizes


@pytest.mark.parametrize("processes", [1, 2])
def test_a_loader_that_accelerate_has_prepared_counts_its_records(tmp_path, caplog, processes):
    from accelerate.data_loader import prepare_data_loader

    from fabric_fl.learning.own_code.examples import count_examples
    from fabric_fl.learning.torch.sampling import undivided

    loader = prepare_data_loader(DataLoader(TensorDataset(X, Y), 16, True), num_processes=processes, process_index=0)

    if processes == 1:
        assert OwnTask(tmp_path, build()).update(loader, model=build, fit=fit).num_examples == 120
    assert count_examples(undivided(loader, processes)) == 120
    assert not codes(caplog)


def test_a_list_of_loaders_needs_its_examples(tmp_path, caplog):
    task, loaders = OwnTask(tmp_path, build()), [DataLoader(TensorDataset(X, Y), 16)] * 2
    assert task.update(loaders, model=build, fit=fit, examples=120).num_examples == 120
    assert not codes(caplog)

    with pytest.raises(fl.FabricFLError, match="cannot be counted in this list of DataLoader objects"):
        task.update(loaders, model=build, fit=fit)
