"""Seeding leaves no generator of PyTorch with a public seed. A generator of the CPU stands in for that of a GPU."""

from dataclasses import replace

import numpy as np
import pytest
import torch
from own_tasks import OwnTask
from torch import nn

from fabric_fl.learning import TorchTrainer, TrainingTask
from fabric_fl.learning.torch.model import describe_torch_model

X = torch.ones(8, 2)


@pytest.mark.parametrize("is_in_use", [False, True], ids=["starts later", "in use"])
def test_a_model_that_is_read_during_fit_changes_no_draw_of_a_gpu(tmp_path, monkeypatch, is_in_use):
    gpu, drawn = torch.Generator(), []
    functions = {
        "manual_seed_all": gpu.manual_seed,
        "get_rng_state": lambda index: gpu.get_state(),
        "set_rng_state": lambda state, index: gpu.set_state(state),
        "is_initialized": lambda: is_in_use,
        "device_count": lambda: 1,
    }
    for name, function in functions.items():
        monkeypatch.setattr(torch.cuda, name, function)
    task = OwnTask(tmp_path, nn.Linear(2, 1))

    def fit(net, job):
        if is_in_use:
            torch.rand(3, generator=gpu)
        if drawn:
            trainer.module(task.training, task.initial)
        drawn.append(torch.rand((), generator=gpu).item())
        net.bias.data += 1

    trainer = task.trainer(X, model=nn.Linear(2, 1), fit=fit)
    for _ in range(2):
        trainer.train(replace(task.training, seed_key=1), task.initial, 5)

    assert drawn[0] == drawn[1]


def test_the_key_decides_the_draws_of_fit_in_both_kinds_of_task(tmp_path):
    drawn, own, line = [], OwnTask(tmp_path, nn.Linear(2, 1)), describe_torch_model(nn.Linear(2, 1), "own", (2,))
    described = TrainingTask("torch", line.architecture, "own", "sgd", "0.1", 1, 4, 100)

    def fit(net, job):
        drawn.append((job.seed, torch.initial_seed(), np.random.rand()))
        net.bias.data += 1

    for key in (None, 1, 2):
        own.trainer(X, model=nn.Linear(2, 1), fit=fit).train(replace(own.training, seed_key=key), own.initial, 5)
        trainer = TorchTrainer((X, X[:, :1]), model=nn.Linear(2, 1), fit=fit, loss=nn.MSELoss())
        trainer.train(replace(described, seed_key=key), line.initial, 5)

    assert drawn[::2] == drawn[1::2]
    assert drawn[0] == (5, 5, np.random.RandomState(5).rand())
    assert [len(set(each)) for each in zip(*drawn, strict=True)] == [1, 3, 3]
    assert drawn[-1][1] > 2**32
