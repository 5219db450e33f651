"""Own code with PyTorch. `tests/integration/test_libraries.py` runs this where PyTorch is installed."""

import copy
import runpy

import numpy as np
import pytest
import torch
from own_tasks import EXAMPLES, OwnTask
from torch import nn
from torch.utils.data import DataLoader, SubsetRandomSampler, TensorDataset
from torch_network import LOSS, task_of

import fabric_fl as fl
from fabric_fl.learning import DataError, ModelError, TorchTrainer, TrainerError
from fabric_fl.learning.datasets.holdout import Share
from fabric_fl.learning.own_code.examples import count_examples, split
from fabric_fl.learning.torch.model import describe_torch_model
from fabric_fl.learning.way_out import WAY_OUT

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


def test_only_what_can_change_is_sent_and_frozen_weights_stay(tmp_path):
    task, own = OwnTask(tmp_path, with_frozen_base()), with_frozen_base()

    def unfreezing(net, job):
        fit(net.requires_grad_(True).train(), job)

    task.update((X, Y), model=own, fit=unfreezing)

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
    with pytest.raises(ModelError, match="frozen weights are not those"):
        task.trainer((X, Y), model=with_frozen_base(seed=1), fit=fit)


def test_a_returned_copy_and_a_module_with_fewer_bits_give_their_own_change(tmp_path):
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

    trained, held_out = split(DataLoader(examples, 5, shuffle=True, drop_last=True), Share(0.25))

    assert count_examples(some) == 20
    assert count_examples(trained) + sum(len(y) for _, y in held_out) == 48
    assert {len(y) for _, y in trained} == {5}
    assert set(trained.dataset.indices).isdisjoint(held_out.dataset.indices)
    with pytest.raises(DataError, match="a share cannot be held out"):
        split(some, Share(0.25))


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


def test_what_a_task_cannot_describe_is_rejected_with_the_way_out():
    usual = {"model": nn.Linear(4, 2), "loss": nn.CrossEntropyLoss(), "input": (4,)}
    with fl.local_network(["North"]) as local:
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
            assert raised.value.remedy.endswith(WAY_OUT)
    assert "class_weight" in raised.value.remedy


def test_the_example_runs(capsys):
    runpy.run_path(str(EXAMPLES / "own_pytorch.py"))

    lines = capsys.readouterr().out.splitlines()
    assert [line.partition(",")[0] for line in lines] == ["model 1", "model 2", "model 3"]
    assert float(lines[-1].split()[-1]) > 0.75
