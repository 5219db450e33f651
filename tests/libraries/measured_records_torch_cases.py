"""Held-out records in PyTorch's containers are compared between evaluations, as arrays are."""

import numpy as np
import pytest
import torch
from network_in_memory import network_in_memory
from torch.utils.data import DataLoader, TensorDataset

import fabric_fl as fl
from fabric_fl.learning.own_code.examples import count_events

X, Y = torch.arange(62.0).reshape(31, 2) / 62, (torch.arange(31) < 4).long()


def build():
    return torch.nn.Linear(2, 2)


def evaluate(model, loader):
    return {"loss": np.mean([torch.nn.functional.cross_entropy(model(x), y).item() for x, y in loader])}


@pytest.mark.parametrize("is_own_code", [True, False])
def test_one_more_record_in_a_loader_waits(tmp_path, is_own_code):
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        me, options = network["North"], {"model": build, "evaluate": evaluate} if is_own_code else {}
        if is_own_code:
            me.create_task("t", fl.weights_of(build))
        else:
            me.create_task("t", build(), loss=torch.nn.CrossEntropyLoss(), input=(2,))
        loaders = {f"of-{count}": DataLoader(TensorDataset(X[:count], Y[:count]), 8) for count in (30, 31)}

        first, second = (
            me.evaluate_everywhere(task, me.latest("t"), loader, masking=False, **options)["North"]
            for task, loader in loaders.items()
        )

    assert first == second
    assert count_events(loaders["of-31"]) == 4
