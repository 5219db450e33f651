"""Copies of records in a task with noise, with PyTorch's built-in loop and with `job.private`."""

import pytest
import torch
from copied_data import CopyChecks, X, Y, train_with_noise
from torch import nn
from torch.utils.data import ConcatDataset, DataLoader, TensorDataset, WeightedRandomSampler

import fabric_fl as fl
from fabric_fl.learning import DataError


def fit(net, job):
    optimizer, batches = job.private(net, torch.optim.SGD(net.parameters(), 0.1), job.data)
    for x, y in batches:
        optimizer.zero_grad()
        nn.functional.cross_entropy(net(x), y).backward()
        optimizer.step()


def dataset(x, y):
    return TensorDataset(torch.tensor(x), torch.tensor(y))


@pytest.fixture(params=["built-in", "own loop"])
def train_on(request, tmp_path):
    net, fields = nn.Linear(4, 2), {"loss": nn.CrossEntropyLoss(), "input": (4,)}
    if request.param == "built-in":
        return lambda data, **options: train_with_noise(tmp_path, net, data, fields=fields, **options)
    return lambda data, **options: train_with_noise(tmp_path, fl.weights_of(net), data, model=net, fit=fit, **options)


@pytest.fixture(params=["loader", pytest.param("arrays", marks=pytest.mark.release)])
def train(request, train_on):
    if request.param == "arrays":
        return train_on
    return lambda data, **options: train_on(DataLoader(dataset(*data), 8, shuffle=True), **options)


class TestPyTorch(CopyChecks):
    pass


def test_a_data_set_that_is_joined_with_itself_is_refused_whatever_the_sampler(train_on):
    twice = ConcatDataset([dataset(X[:60], Y[:60])] * 2)

    with pytest.raises(DataError, match="has 120 examples, of which only 60 differ"):
        train_on(DataLoader(twice, 8, sampler=WeightedRandomSampler([1] * 120, 60)))


def test_a_sampler_that_oversamples_makes_no_copies_because_each_record_is_drawn_alike(train_on):
    loader = DataLoader(dataset(X[:60], Y[:60]), 8, sampler=WeightedRandomSampler(1 + 4 * Y[:60], 300))

    assert train_on(loader) == []
