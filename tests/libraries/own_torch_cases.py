"""Own code with PyTorch."""

import copy
import runpy
import weakref
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from expected_warnings import require_expected_warnings
from network_in_memory import network_in_memory, temporary_network
from own_tasks import EXAMPLES, OwnTask
from torch import nn
from torch.utils.data import DataLoader, SubsetRandomSampler, TensorDataset
from torch_network import LOSS, task_of

import fabric_fl as fl
from fabric_fl.aggregation import Tensors
from fabric_fl.learning import DataError, ModelError, TorchTrainer
from fabric_fl.learning.datasets.holdout import HoldoutFraction
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.local_training import train_local_model
from fabric_fl.learning.own_code.copies import copy_of
from fabric_fl.learning.own_code.examples import count_examples, split
from fabric_fl.learning.own_code_hint import OWN_CODE_HINT
from fabric_fl.learning.torch.data import TorchData
from fabric_fl.learning.torch.library import PyTorch
from fabric_fl.learning.torch.model import describe_torch_model
from fabric_fl.testing import check_library

X = torch.randn(48, 4, generator=torch.Generator().manual_seed(0))
Y = (X[:, 0] > 0).long()


def network(seed=0):
    torch.manual_seed(seed)
    return nn.Sequential(nn.Linear(4, 4), nn.BatchNorm1d(4), nn.Linear(4, 4), nn.BatchNorm1d(4), nn.Linear(4, 2))


def with_frozen_base(seed=0):
    net = network(seed)
    net[:2].requires_grad_(False)
    return net


def fit(net, job, steps=1):
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    for _ in range(steps):
        optimizer.zero_grad()
        (nn.functional.cross_entropy(net(job.data[0]), job.data[1]) + job.penalty()).backward()
        optimizer.step()


def test_pytorch_passes_the_check_for_libraries():
    def fit_batches(net, job):
        for batch in job.data:
            fit(net, SimpleNamespace(data=batch, penalty=job.penalty))

    def evaluate(net, loader):
        return nn.functional.cross_entropy(net(X[loader.dataset.indices]), Y[loader.dataset.indices]).item()

    result = check_library(PyTorch, network, DataLoader(TensorDataset(X, Y), 48), fit=fit_batches, evaluate=evaluate)

    assert (result.number, type(result.model)) == (2, nn.Sequential)


def test_only_trainable_weights_and_statistics_are_sent_and_frozen_weights_stay(tmp_path):
    task, own = OwnTask(tmp_path, with_frozen_base()), with_frozen_base()

    task.update((X, Y), model=own, fit=lambda net, job: fit(net.train(), job))

    assert task.names == [
        "2.weight",
        "2.bias",
        "3.weight",
        "3.bias",
        "3.running_mean",
        "3.running_var",
        "4.weight",
        "4.bias",
    ]
    assert task.record.server.step == "fedavg"
    assert torch.equal(own[0].weight, network()[0].weight)
    assert not own[1].running_mean.any()
    with pytest.raises(ModelError, match=r"frozen weights are not those .*: 0\.weight and 1 more"):
        task.trainer((X, Y), model=with_frozen_base(seed=1), fit=fit)


def test_a_returned_copy_and_a_bfloat16_module_give_the_right_update(tmp_path):
    task = OwnTask(tmp_path, network())

    def on_a_copy(net, job):
        fit(best := copy.deepcopy(net), job)
        return best

    def only_the_bias(net, job):
        net[4].bias.data += 1

    assert task.update((X, Y), model=network, fit=on_a_copy).delta == task.update((X, Y), model=network, fit=fit).delta
    *others, bias = task.update((X, Y), model=network().bfloat16(), fit=only_the_bias).delta.arrays()
    assert not any(array.any() for array in others)
    assert bias == pytest.approx(-1, abs=0.01)


def test_fedprox_pulls_towards_the_rounds_weights_and_must_be_used(tmp_path):
    line = nn.Linear(4, 2)
    plain, prox = (OwnTask(tmp_path, line, training=more) for more in ({}, {"algorithm": "fedprox", "mu": 2}))

    def update(task, steps):
        return task.update((X, Y), model=copy.deepcopy(line), fit=lambda net, job: fit(net, job, steps)).delta.flat()

    np.testing.assert_allclose(update(prox, 2), update(plain, 2) - 0.1 * 2 * update(plain, 1), atol=1e-6)
    with pytest.raises(TrainerError, match=r"job\.penalty"):
        prox.update((X, Y), model=line, fit=lambda net, job: None)


def test_the_penalty_follows_a_module_that_fit_moves_to_another_device(tmp_path, monkeypatch):
    def moving(net, job):
        net.to("meta")
        raise LookupError(job.penalty().device.type)

    # On the way to a GPU, parameters keep their identity. On the way to the device meta, they need this setting.
    monkeypatch.setattr(torch.__future__, "_swap_module_params_on_conversion", True)
    task = OwnTask(tmp_path, nn.Linear(4, 2), training={"algorithm": "fedprox", "mu": 2})

    with pytest.raises(LookupError, match="meta"):
        task.update((X, Y), model=nn.Linear(4, 2), fit=moving)


def descent(times=1, optimizer=torch.optim.SGD, on_copy=False, rate=1, **settings):
    """Return a `fit` that takes `times` as many steps on all its records as the task implies."""

    def fit(net, job):
        net, (x, y) = copy.deepcopy(net) if on_copy else net, job.data
        stepping = optimizer(net.requires_grad_(True).parameters(), rate * job.learning_rate, **settings)
        for _ in range(times * job.epochs * -(-len(x) // job.batch_size)):
            stepping.zero_grad()
            (((net(x) - y) ** 2).mean() / 2 + job.penalty()).backward()
            stepping.step()
        return net

    return fit


def test_scaffold_takes_unequal_organisations_with_their_own_fit_to_the_pooled_optimum():
    data = {}
    for number, name in enumerate(["North", "South", "East"]):
        x = torch.tensor(np.random.default_rng(number).normal(0, 0.6 + number / 2, (16 * number + 16, 2))).float()
        data[name] = x, x @ torch.tensor([[1.0 + 2 * number], [-number]]) + number
    x, y = map(torch.cat, zip(*data.values(), strict=True))
    optimum = np.linalg.lstsq(np.c_[x, np.ones(len(x))], y.numpy(), rcond=None)[0].ravel()
    torch.manual_seed(0)
    line, training = nn.Linear(2, 1), {"algorithm": "scaffold", "epochs": 2}

    with temporary_network(list(data)) as local:
        local["North"].create_task("line", fl.weights_of(line), rounds=14, scoring={"rule": "none"}, training=training)
        model = local.train("line", data, model=line, fit=descent()).model

    # Without the correction, the bias settles 0.12 beside it.
    assert [*model.weight[0].tolist(), model.bias.item()] == pytest.approx(optimum, abs=0.03)


def corrected(task, initial):
    return task.for_round(1, Tensors({name: np.full_like(array, 0.3) for name, array in initial.tensors.items()}))


@pytest.mark.parametrize(
    ("fit", "said"),
    [
        (descent(times=2), "are 0.6, and the task's are 3 times 0.1"),
        (descent(rate=3), "are 0.9"),
        (descent(momentum=0.9), "trains with momentum"),
        (descent(optimizer=torch.optim.Adam), "trains with Adam"),
        (descent(on_copy=True), "has trained a copy"),
    ],
)
def test_a_fit_that_breaks_scaffold_is_rejected_also_in_a_described_task(tmp_path, fit, said):
    line, data = nn.Linear(4, 1), (X, X[:, :1])
    task = OwnTask(tmp_path, line, training={"algorithm": "scaffold"})
    with pytest.raises(TrainerError, match=said):
        task.trainer(data, model=line, fit=fit).train(corrected(task.training, task.initial), task.initial, 1)

    described, trainer = describe_torch_model(line, "mean_squared_error", (4,)), TorchTrainer(data, model=line, fit=fit)
    with pytest.raises(TrainerError, match=said):
        trainer.train(corrected(task_of(described, algorithm="scaffold"), described.initial), described.initial, 1)


def test_a_comparison_gives_the_users_module_its_weights_back(tmp_path):
    line, data = nn.Linear(4, 1), (X, X[:, :1])

    def evaluate(net, held_out):
        return nn.functional.mse_loss(net(held_out[0]), held_out[1]).item()

    with network_in_memory(tmp_path, [], names=["North"]) as consortium:
        (me := consortium["North"]).create_task("t", fl.weights_of(line), rounds=2)
        me.train("t", data, holdout=data, model=line, fit=descent(), evaluate=evaluate)
        trained = line.weight.tolist()
        compared = me.compare("t", 1)

    assert line.weight.tolist() == trained
    assert compared.own == pytest.approx(compared.common, rel=1e-5)
    assert compared.common["loss"] != pytest.approx(evaluate(line, data))


def test_scaffold_accepts_the_tasks_fixed_steps_and_no_more(tmp_path):
    line, data = nn.Linear(4, 1), (X, X[:, :1])
    task = OwnTask(tmp_path, line, training={"algorithm": "scaffold", "steps": 30})

    def train(times):  # Each time has three steps.
        trainer = task.trainer(data, model=line, fit=descent(times=times))
        trainer.train(corrected(task.training, task.initial), task.initial, 1)

    train(10)
    with pytest.raises(TrainerError, match=r"the task's are 30 times 0\.1"):
        train(20)


def test_scaffold_corrects_more_steps_at_a_lower_rate_and_parameters_that_fit_unfreezes(tmp_path):
    line = nn.Linear(4, 1)
    task = OwnTask(tmp_path, line, training={"algorithm": "scaffold"})

    def update(net):
        trainer = task.trainer((X, X[:, :1]), model=net, fit=descent(times=4, rate=0.25))
        return trainer.train(corrected(task.training, task.initial), task.initial, 1).delta

    assert update(copy.deepcopy(line).requires_grad_(False)) == update(line)


def test_training_for_a_comparison_leaves_the_logged_metrics_of_the_task(tmp_path):
    described, figures, rows = describe_torch_model(network(), LOSS, (4,)), [2, 1], [{"model": 1, "digest": ""}]
    trainer = TorchTrainer((X, Y), model=network, fit=lambda net, job: job.log(figure=figures.pop()))
    trainer.site = OwnTask(tmp_path, network()).site

    trainer.train(task_of(described), described.initial, 1)
    train_local_model(trainer, task_of(described), "own", "Org1MSP", described.initial, 1)

    trainer.site.metrics.add_to(rows)
    assert (rows[0]["figure"], figures) == (1, [])


def test_a_client_gets_the_whole_state_dict_with_counters_and_tied_weights(tmp_path):
    net = network()
    net[2].weight = net[0].weight
    task = OwnTask(tmp_path, net)

    class Client:
        def fit(self, parameters, config):
            for given, value in zip(parameters, net.state_dict().values(), strict=True):
                np.testing.assert_array_equal(given, value.numpy(), strict=True)
            return [array + 1 for array in parameters], 5, {}

    assert task.update(client=Client()).delta.flat() == pytest.approx(-1)
    assert len(task.names) == len(net.state_dict()) - 3


def test_loaders_are_counted_by_what_they_draw_and_split_with_their_settings():
    examples = TensorDataset(X, Y)
    some = DataLoader(examples, 5, sampler=SubsetRandomSampler(range(20)))

    trained, held_out = split(DataLoader(examples, 5, shuffle=True, drop_last=True), HoldoutFraction(0.25))

    assert count_examples(some) == 20
    assert count_examples(trained) + sum(len(y) for _, y in held_out) == 48
    assert {len(y) for _, y in trained} == {5}
    assert set(trained.dataset.indices).isdisjoint(held_out.dataset.indices)
    with pytest.raises(DataError, match="a share cannot be held out"):
        split(some, HoldoutFraction(0.25))


@pytest.mark.parametrize("data", [(X, Y), TensorDataset(X, Y), DataLoader(TensorDataset(X, Y), 5)])
def test_in_a_described_task_the_job_has_the_data_without_the_held_out_share(data):
    described, given = describe_torch_model(network(), LOSS, (4,)), []
    for holdout in (None, 0.25):
        trainer = TorchTrainer(data, holdout, model=network, fit=lambda net, job: given.append(job.data))
        count = trainer.train(task_of(described), described.initial, 1).num_examples

    assert given[0] is data
    assert count_examples(given[1]) == count < 48
    assert isinstance(given[1], DataLoader) == isinstance(data, DataLoader)


class Masked(nn.Module):
    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.out = nn.Linear(4, 2)

    def forward(self, values, mask=1):
        return self.out(values * mask)


def test_the_built_in_loop_takes_several_inputs_and_labels_by_name():
    described, mask = describe_torch_model(Masked(), LOSS, (4,)), (X > -0.5).float()
    task, rows = task_of(described), list(zip(X, mask, Y, strict=True))

    def outcome(data):
        trainer = TorchTrainer(data, data, model=Masked())
        trainer.check(task, described.initial)
        return trainer.train(task, described.initial, 1).delta, trainer.evaluate(task, described.initial)

    expected = outcome(TensorDataset(X * mask, Y))
    assert "accuracy" in expected[1]
    assert outcome([{"mask": m, "values": x, "labels": y} for x, m, y in rows]) == expected
    assert outcome([({"values": x, "mask": m}, y) for x, m, y in rows]) == expected
    assert outcome([((x, m), y) for x, m, y in rows]) == expected
    with pytest.raises(DataError, match="does not take the inputs values, id"):
        outcome([{"values": x, "id": 1, "labels": y} for x, _, y in rows])


def test_unsupported_settings_are_rejected_with_own_code_as_the_remedy():
    usual = {"model": nn.Linear(4, 2), "loss": nn.CrossEntropyLoss(), "input": (4,)}
    with temporary_network(["North"]) as local:
        for changed in (
            {"model": nn.Bilinear(4, 4, 2)},
            {"loss": nn.NLLLoss()},
            {"loss": nn.functional.cross_entropy},
            {"input": None},
            {"client_optimizer": torch.optim.SGD(usual["model"].parameters(), 0.1, weight_decay=0.1)},
            {"loss": nn.CrossEntropyLoss(torch.ones(2))},
        ):
            with pytest.raises(fl.FabricFLError) as raised:
                local["North"].create_task("task", **usual | changed)
            assert raised.value.remedy.endswith(OWN_CODE_HINT)
    assert "class_weight" in raised.value.remedy


def test_the_own_pytorch_example_runs(capsys, caplog):
    runpy.run_path(str(EXAMPLES / "own_pytorch.py"))

    require_expected_warnings(["examples/own_pytorch.py"], caplog.text)
    lines = capsys.readouterr().out.splitlines()
    assert [line.partition(",")[0] for line in lines] == ["model 1", "model 2", "model 3"]
    assert float(lines[-1].split()[-1]) > 0.75


@pytest.mark.parametrize("batches", [[[0, 1]], [[0], [1]]], ids=["one batch, read without workers", "two batches"])
def test_the_built_in_loop_starts_a_loaders_workers_as_the_loader_does(batches):
    """Since Python 3.14, only a loader that asks for a fork can give its workers a lambda."""
    forking = {"num_workers": 1, "multiprocessing_context": "fork"}
    dataset = TensorDataset(torch.tensor([10, 20]))
    data = TorchData(DataLoader(dataset, collate_fn=lambda rows: [int(row) + 1 for (row,) in rows], **forking))

    read = data.batches([np.array(rows) for rows in batches])

    assert [row for batch in read for row in batch] == [11, 21]


@pytest.mark.parametrize("calls_original", [True, False])
def test_a_copy_is_not_the_result_if_its_lambda_calls_the_originals_layer(tmp_path, calls_original):
    class Net(torch.nn.Module):
        def __init__(self):
            super().__init__()
            self.layer, self.calls = torch.nn.Linear(2, 1), 0
            self.through = lambda net, x: (self if calls_original else net).layer(x)

        def forward(self, x):
            self.calls += 1
            return self.through(self, x)

    created, own, x = Net(), Net(), torch.ones(4, 2)
    task = OwnTask(tmp_path, created)

    result = task.trainer((x, x), model=own, fit=print).module(task.training, task.initial)

    assert (result is own, own.calls, result.calls) == (calls_original, 0, 0)
    assert torch.equal(result(x), created(x))


def test_a_list_of_modules_sends_a_shared_layer_once_and_keeps_a_local_one(tmp_path):
    def fit(models, _job):
        assert all(model.training for model in models)
        for weight in torch.nn.ModuleList(models).parameters():
            weight.data += 1

    shared = torch.nn.Linear(1, 1, bias=False)
    models = [torch.nn.Sequential(shared, torch.nn.Linear(1, 1, bias=False)) for _ in range(2)]
    task = OwnTask(tmp_path, models, {"local": "1.1.*"})
    trainer = task.trainer(model=models, fit=fit, examples=1)

    assert trainer.train(task.training, task.initial, 1).delta.flat() == pytest.approx([-1, -1])
    first, second = trainer.module(task.training, task.initial)
    assert task.names == ["0.0.weight", "0.1.weight"]
    assert first[0] is second[0] is not shared
    assert second[1].weight == models[1][1].weight


class Calling(nn.Module):
    """A linear layer whose outputs go through a function, which the module's copies share."""

    def __init__(self):
        super().__init__()
        self.layer = nn.Linear(4, 4)
        self.after = abs

    def forward(self, x):
        return self.after(self.layer(x))


def through_a_class(net):
    class Shared:
        layer = net.layer

    return lambda x: x + Shared.layer.bias


def through_a_global(net):
    return eval("lambda x: [x + net.layer.bias for _ in 'a'][0]", {"net": net, "__name__": "script"})


def enclosing(value, use):
    return lambda x: x + use(value)


REACHING = {
    "default": lambda net: lambda x, layer=net.layer: layer(x),
    "bound method": lambda net: enclosing(net.layer.forward, lambda call: call(X[0])),
    "weak reference": lambda net: enclosing(weakref.ref(net.layer), lambda weak: weak().bias),
    "attribute": lambda net: enclosing(SimpleNamespace(layer=net.layer), lambda held: held.layer.bias),
    "class": through_a_class,
    "global": through_a_global,
}


@pytest.mark.parametrize("way", REACHING)
def test_a_function_that_reaches_the_original_in_any_way_has_no_copy(way):
    net = Calling()
    net.after = REACHING[way](net)

    with pytest.raises(ModelError, match="does not give the original's outputs"):
        copy_of(net, (X, Y))


def test_a_trial_takes_eight_records_of_lists_and_leaves_a_loaders_generator():
    net, sizes, generator = Calling(), [], torch.Generator().manual_seed(0)
    net.register_forward_hook(lambda _net, inputs, _outputs: sizes.append((len(inputs[0]), net)))
    before = generator.get_state()

    copy_of(net, (X.tolist(), Y.tolist()))
    copy_of(net, DataLoader(TensorDataset(X, Y), 5, shuffle=True, generator=generator))

    assert [size for size, _ in sizes] == [8, 8, 8, 5, 5, 5]
    assert torch.equal(generator.get_state(), before)


def test_a_lambda_that_calls_the_original_is_still_found_after_a_second_task():
    def add_one(net, _job):
        net.layer.bias.data += 1

    net = Calling()
    net.after = lambda x: x + net.layer.bias
    expected = net(X).detach() + 2
    with temporary_network(["North"]) as members:
        me, results = members["North"], []
        for task in ("first", "second"):
            me.create_task(task, fl.weights_of(net), rounds=1)
            results.append(me.train(task, (X, Y), model=net, fit=add_one))

        assert torch.allclose(me.module(results[0].committed)(X), expected, atol=1e-3)


def test_a_member_keeps_the_module_of_each_task_that_describes_one(tmp_path):
    def build(activation):
        return nn.Sequential(nn.Linear(4, 4), activation(), nn.Linear(4, 2))

    with temporary_network(["North", "South"]) as members:
        me, results = members["South"], []
        for task, activation in (("first", nn.ReLU), ("second", nn.Tanh)):
            only = {"trainers": ["South"], "validators": ["South"], "rounds": 1}
            members["North"].create_task(task, build(activation), input=(4,), loss=nn.CrossEntropyLoss(), **only)
            results.append(me.train(task, (X, Y), model=build(activation)))
            if task == "first":
                expected = results[0].model(X).detach()
        first = results[0].committed

        assert torch.equal(me.module(first)(X), expected)
        assert torch.equal(me.result("first").model(X), expected)
        assert me.predict(first, X.numpy()) == pytest.approx(expected.numpy())
        assert me.save(first, tmp_path / "a.npz").stat().st_size == results[0].save(tmp_path / "b.npz").stat().st_size
