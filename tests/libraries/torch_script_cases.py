"""Common features of PyTorch scripts."""

import copy
import json
import os
import random
import subprocess
import sys
from collections import OrderedDict
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pytest
import torch
from torch import nn
from torch.utils.data import (
    DataLoader,
    Dataset,
    DistributedSampler,
    SubsetRandomSampler,
    TensorDataset,
    WeightedRandomSampler,
)
from torch_network import LOSS, task_of

import fabric_fl as fl
from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.learning import DataError, ModelError, NumpyTrainer, TorchTrainer, describe_mlp
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.local_training import train_local_model
from fabric_fl.learning.own_code.examples import count_examples
from fabric_fl.learning.torch.data import TorchData
from fabric_fl.learning.torch.model import describe_torch_model, trained_patterns
from fabric_fl.tasks.arguments import draft_of

X = torch.randn(48, 4, generator=torch.Generator().manual_seed(0))
Y = (X[:, 0] > 0).long()


def line():
    torch.manual_seed(0)
    return nn.Linear(4, 2)


LINE = describe_torch_model(line(), LOSS, (4,))
TASK = task_of(LINE)


def update(data=(X, Y), task=TASK, seed=1, **options):
    trainer = TorchTrainer(data, model=line(), **options)
    trainer.check(task, LINE.initial)
    return trainer.train(task, LINE.initial, seed).delta.flat()


def steps(net, job, optimizer=None, loss=lambda outputs: nn.functional.cross_entropy(outputs, Y)):
    optimizer = optimizer or torch.optim.SGD(net.parameters(), job.learning_rate)
    for _ in range(job.epochs):
        optimizer.zero_grad()
        (loss(net(X)) + job.penalty()).backward()
        optimizer.step()


class Watched(TensorDataset):
    def __init__(self):
        super().__init__(X, Y)
        self.read = []

    def __getitem__(self, index):
        self.read.append(int(index))
        return super().__getitem__(index)


def test_samplers_decide_which_examples_are_trained_on():
    watched, weights = Watched(), [20.0] + [1.0] * 19 + [0.0] * 28
    for sampler, check in (
        (SubsetRandomSampler(range(10, 30)), lambda read: sorted(read) == list(range(10, 30))),
        (WeightedRandomSampler(weights, 400), lambda read: max(read) < 20 and 0.4 < read.count(0) / 400 < 0.6),
    ):
        trainer = TorchTrainer(DataLoader(watched, sampler=sampler), model=line())
        watched.read.clear()
        assert trainer.train(TASK, LINE.initial, 1).num_examples == 20
        assert check(watched.read)
    with pytest.raises(DataError, match="sampler repeats examples"):
        update(DataLoader(watched, sampler=[0, 0, 1]))


def test_a_distributed_sampler_selects_its_share_in_a_single_process():
    watched = Watched()
    loader = DataLoader(watched, sampler=DistributedSampler(watched, 3, 1, shuffle=False))
    trainer = TorchTrainer(loader, model=line())
    watched.read.clear()

    assert trainer.train(TASK, LINE.initial, 1).num_examples == 16
    assert sorted(watched.read) == list(range(1, 48, 3))


def test_under_torchrun_a_distributed_sampler_must_divide_the_data_among_its_ranks(monkeypatch):
    monkeypatch.setenv("MASTER_ADDR", "127.0.0.1")
    monkeypatch.setenv("WORLD_SIZE", "2")
    watched = Watched()
    among_ranks, among_more = (DataLoader(watched, sampler=DistributedSampler(watched, n, 0)) for n in (2, 6))

    assert len(TorchData(among_ranks)) == 48
    assert count_examples(among_ranks) == 24  # Own code reads the loader as it is, in one process.
    with pytest.raises(DataError, match="DistributedSampler divides the data among 6 processes, but torchrun has"):
        TorchData(among_more)


def test_weights_of_examples_and_classes_count_as_in_pytorch():
    whole, weights = replace(TASK, batch_size=48), 1 + 4 * Y.float()

    def weighted(outputs):
        return (nn.functional.cross_entropy(outputs, Y, reduction="none") * weights).mean()

    expected = update(task=whole, fit=lambda net, job: steps(net, job, loss=weighted))

    np.testing.assert_allclose(update((X, Y, weights), whole), expected, atol=1e-6)
    np.testing.assert_allclose(update(TensorDataset(X, Y), whole, class_weight={1: 5}), expected, atol=1e-6)
    with pytest.raises(DataError, match="only with the built-in loop"):
        update(fit=steps, class_weight={1: 5})


@pytest.mark.parametrize("algorithm", ["fedprox", "scaffold"])
def test_fedprox_and_scaffold_change_the_steps_as_they_do_with_numpy(algorithm):
    def trained(described, model, trainer):
        correction = Tensors({name: np.full_like(array, 0.3) for name, array in model.tensors.items()})
        task = task_of(described, epochs=4, batch_size=48, algorithm=algorithm, mu=2.0 * (algorithm == "fedprox"))
        if described is LINE and not trainer.runs_own_code:  # Four steps are the same as four epochs here.
            task = replace(task, epochs=1, steps=4)
        return trainer.train(task.for_round(1, correction if algorithm == "scaffold" else None), model, 1).delta

    kernel, bias = LINE.initial.tensors.arrays()
    mlp = describe_mlp([4, 2], "sparse_categorical_crossentropy")
    same = ModelBlob(Tensors(dict(zip(mlp.initial.tensors.names, (kernel.T, bias), strict=True))))
    expected = trained(mlp, same, NumpyTrainer((X.numpy(), Y.numpy()))).arrays()

    for fit in (None, steps):
        ours = trained(LINE, LINE.initial, TorchTrainer((X, Y), model=line(), fit=fit)).arrays()
        np.testing.assert_allclose(ours[0].T, expected[0], atol=1e-6)
        np.testing.assert_allclose(ours[1], expected[1], atol=1e-6)
    with pytest.raises(TrainerError, match=r"has not called `job.penalty\(\)`"):
        trained(LINE, LINE.initial, TorchTrainer((X, Y), model=line(), fit=lambda net, job: None))


def test_a_custom_fit_warns_that_it_may_train_on_the_held_out_share(caplog):
    update(holdout=0.2)
    assert "held out" not in caplog.text
    update(holdout=0.2, fit=steps)
    assert "may train on the share that is held out" in caplog.text


def test_a_copy_that_fit_returns_is_the_update():
    def fit(net, job):
        steps(best := copy.deepcopy(net), job)
        return best

    np.testing.assert_array_equal(update(fit=fit), update(fit=steps))


def test_a_schedule_outside_of_fit_begins_again_for_a_comparison(caplog):
    net = line()
    optimizer = torch.optim.Adam(net.parameters(), 0.1)
    schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, 4)
    trainer = TorchTrainer((X, Y), model=net, fit=lambda net, job: (steps(net, job, optimizer), schedule.step()))

    first, second = (train_local_model(trainer, TASK, "task", "Org1MSP", LINE.initial, 3) for _ in range(2))

    assert first.tensors == second.tensors
    assert "FL-WARN-OPTIMIZER-STATE" not in caplog.text


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_schedule_gets_a_warning_only_if_a_restart_has_lost_its_state(caplog, is_restored):
    net = line()
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    schedule = torch.optim.lr_scheduler.StepLR(optimizer, 1)
    if is_restored:
        schedule.load_state_dict(schedule.state_dict() | {"last_epoch": 2})
    trainer = TorchTrainer((X, Y), model=net, fit=lambda net, job: (steps(net, job, optimizer), schedule.step()))

    for number in (3, 4, 5):
        trainer.train(replace(TASK, round=number), LINE.initial, 1)

    assert caplog.text.count("from its beginning in round 3") == (0 if is_restored else 1)


class Scan(NamedTuple):
    image: torch.Tensor
    finding: torch.Tensor


class Augmented(Dataset):
    def __len__(self):
        return len(X)

    def __getitem__(self, index):
        return Scan(X[index] + np.random.rand() + random.random(), Y[index])


def test_augmentation_is_reproducible_by_seed_and_batches_keep_their_field_names():
    own = {"task": replace(TASK, loss="own")}
    own["loss"] = lambda net, batch: nn.functional.cross_entropy(net(batch.image), batch.finding)
    first, again, other = (update(Augmented(), seed=seed, **own) for seed in (1, 1, 2))

    np.testing.assert_array_equal(first, again)
    assert not np.array_equal(first, other)


def test_ignored_labels_count_nowhere_and_fractions_are_rejected():
    labels = torch.where(torch.arange(48) < 8, -100, Y)
    whole = replace(TASK, batch_size=48)
    with_ignored, without = (
        TorchTrainer(data, data, model=line()).evaluate(whole, LINE.initial) for data in ((X, labels), (X[8:], Y[8:]))
    )

    assert with_ignored == pytest.approx(without)
    with pytest.raises(DataError, match="fractions"):
        update((X, Y * 0.67))


def test_unused_parameters_and_mismatched_output_activations_cause_warnings(caplog):
    class TwoHeads(nn.Module):
        def __init__(self):
            super().__init__()
            self.head, self.second = nn.Linear(4, 2), nn.Linear(4, 2)

        def forward(self, x):
            return (self.head(x), self.second(x)) if self.training else self.head(x)

    described = describe_torch_model(TwoHeads(), LOSS, (4,))
    TorchTrainer((X, Y), model=TwoHeads()).check(task_of(described), described.initial)
    describe_torch_model(nn.Sequential(line(), nn.Softmax(1)), LOSS, (4,))

    assert "may never be trained: second.weight, second.bias" in caplog.text
    assert "ends in a softmax" in caplog.text
    describe_torch_model(line(), "sparse_categorical_crossentropy", (4,))
    assert "needs probabilities" in caplog.text


def test_scoring_keeps_gradients_for_no_more_examples_than_training():
    net, sizes = line(), []
    trainer = TorchTrainer((X, Y), (X, Y), model=net, accumulate=4)
    trainer.check(TASK, LINE.initial)
    net.register_forward_hook(lambda _net, _inputs, outputs: sizes.append(len(outputs)))

    trainer.holdout_gradient(TASK, LINE.initial)

    assert set(sizes) == {4}


def test_a_peft_model_is_accepted_and_returned_with_merged_adapters():
    from peft import LoraConfig, get_peft_model

    def network():
        torch.manual_seed(0)
        return nn.Sequential(nn.Linear(4, 8), nn.ReLU(), nn.Linear(8, 2))

    lora = {"r": 2, "target_modules": ["0"], "lora_alpha": 8.0, "use_rslora": True}
    described = describe_torch_model(network(), LOSS, (4,), lora=lora)
    wrapped = get_peft_model(network(), LoraConfig(**lora))
    trainer, task = TorchTrainer((X, Y), (X, Y), model=wrapped), task_of(described)
    model = train_local_model(trainer, task, "task", "Org1MSP", described.initial, 2)

    plain = network()
    plain.load_state_dict(trainer.module(task, model).state_dict())

    np.testing.assert_allclose(plain(X).detach(), trainer.holdout_answers(task, model)[0], atol=1e-5)
    assert not torch.allclose(plain(X), network()(X), atol=1e-3)


def drafted_model(net):
    return draft_of(net, {"id": "task", "trainers": ["Org1MSP"], "input": 4, "loss": LOSS})


def test_a_task_trains_what_requires_gradients_in_the_module():
    from peft import LoraConfig, get_peft_model

    def network(head_seed):
        torch.manual_seed(0)
        body = nn.Linear(4, 8)
        torch.manual_seed(head_seed)
        return nn.Sequential(OrderedDict(body=body, head=nn.Linear(8, 2)))

    def adapted(head_seed):
        return get_peft_model(network(head_seed), LoraConfig(r=2, target_modules=["body"], modules_to_save=["head"]))

    net = network(1)
    net.body.requires_grad_(False)
    assert json.loads(drafted_model(net).spec["model"]["architecture"])["trained"] == ["head.*"]

    described = describe_torch_model(adapted(1), LOSS, (4,), trained=trained_patterns(adapted(1)))
    trainer, task = TorchTrainer((X, Y), (X, Y), model=adapted(2)), task_of(described)
    model = train_local_model(trainer, task, "task", "Org1MSP", described.initial, 2)
    plain = network(3)
    plain.load_state_dict(trainer.module(task, model).state_dict())

    np.testing.assert_allclose(plain(X).detach(), trainer.holdout_answers(task, model)[0], atol=1e-5)
    assert not torch.allclose(plain.head.weight, network(1).head.weight, atol=1e-3)


def test_a_module_in_double_precision_trains_like_one_in_single():
    described = describe_torch_model(line().double(), LOSS, (4,))
    trainer = TorchTrainer((X.double(), Y), model=line().double())
    trainer.check(task_of(described), described.initial)

    np.testing.assert_allclose(
        trainer.train(task_of(described), described.initial, 1).delta.flat(), update(), atol=1e-6
    )


def test_pytorchs_losses_and_optimizers_become_the_fields_of_a_task():
    net = line()

    def drafted(**fields):
        usual = {"id": "task", "trainers": ["Org1MSP"], "input": 4, "loss": nn.CrossEntropyLoss()}
        return draft_of(net, usual | fields).spec

    task = drafted(client_optimizer=torch.optim.Adam(net.parameters(), 0.01, betas=(0.5, 0.999)))

    assert task["model"]["loss"] == LOSS
    expected = {"optimizer": "adam", "learning_rate": "0.01", "beta_1": "0.5", "epsilon": "0.00000001"}
    assert task["training"] == expected | {"epochs": 1, "batch_size": 16, "named": sorted(expected)}
    assert drafted(client_optimizer=torch.optim.SGD(net.parameters(), 0.1))["training"]["optimizer"] == "sgd"
    for fields, says in (
        ({"loss": nn.CrossEntropyLoss(torch.ones(2))}, "weight"),
        ({"client_optimizer": torch.optim.SGD(net.parameters(), 0.1, weight_decay=0.1)}, "weight_decay=0.1"),
    ):
        with pytest.raises(ModelError, match=says):
            drafted(**fields)


RANKS = """
import sys, torch
import fabric_fl as fl
from torch_script_cases import X, Y, line
with fl.connect(sys.argv[1]) as me:
    result = me.train("two", (X, Y), holdout=0.2, model=line())
open(f"{torch.distributed.get_rank()}.txt", "w").write(result.digest)
"""


def test_two_distributed_ranks_train_the_same_model_as_one_process(tmp_path):
    (tmp_path / "job.py").write_text(RANKS)
    net = line()
    paths = os.pathsep.join((os.environ.get("PYTHONPATH", ""), str(Path(__file__).parent)))
    variables = os.environ | {"PYTHONPATH": paths, "GLOO_SOCKET_IFNAME": "lo"}
    with fl.local_network(["North"]) as network:
        for name in ("one", "two"):
            network["North"].create_task(name, net, loss=nn.CrossEntropyLoss(), input=(4,), rounds=3, seed=1)
        one = network.train("one", {"North": (X, Y)}, holdout=0.2)
        torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr", "127.0.0.1"]
        command = [*torchrun, "--nproc_per_node", "2", "job.py", network["North"].profile]
        subprocess.run(command, cwd=tmp_path, env=variables, check=True, timeout=400)
        two = network["North"].result("two")
        answers = network["North"].predict(one.committed, X)

    assert {(tmp_path / f"{rank}.txt").read_text() for rank in (0, 1)} == {two.digest}
    np.testing.assert_allclose(two.committed.tensors.flat(), one.committed.tensors.flat(), atol=1e-5)
    np.testing.assert_allclose(answers, one.model(X).detach(), atol=1e-6)
    assert (one.model(X).argmax(1) == Y).float().mean() > (net(X).argmax(1) == Y).float().mean()
    assert torch.equal(net.weight, line().weight)  # the creator's own module is left as it was
