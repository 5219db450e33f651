"""The held-out gradient of own code with PyTorch, compared with differences of its `evaluate`."""

import numpy as np
import pytest
import torch
from network_in_memory import temporary_network
from own_tasks import OwnTask
from torch import nn
from torch.nn.functional import cross_entropy, l1_loss, mse_loss
from torch.utils.data import DataLoader, TensorDataset

import fabric_fl as fl
from fabric_fl.learning.errors import OptionError

X = torch.randn(48, 4, generator=torch.Generator().manual_seed(0))
Y = (X[:, 0] > 0).long()
EXAMPLES = TensorDataset(X, Y)


def network(outputs=2):
    torch.manual_seed(0)
    return nn.Sequential(nn.Linear(4, 4), nn.BatchNorm1d(4), nn.Tanh(), nn.Dropout(), nn.Linear(4, outputs))


@torch.no_grad()
def on_all(net, _data):
    return {"loss": cross_entropy(net(X), Y).item()}


@pytest.mark.parametrize(
    "holdout",
    [(X, Y), (X.numpy(), Y.numpy()), EXAMPLES, DataLoader(EXAMPLES, 20), [(X[:5], Y[:5]), (X[5:], Y[5:])]],
    ids=["tensors", "arrays", "data set", "loader", "list of batches"],
)
def test_a_classifier_has_a_gradient_without_further_code(tmp_path, holdout):
    slopes, expected = OwnTask(tmp_path, network()).slopes(holdout, model=network, evaluate=on_all)
    assert slopes == pytest.approx(expected, rel=0.01, abs=2e-4)
    assert len(slopes) == 8  # with the running statistics


def test_evaluate_may_take_the_mean_of_unequal_batches(tmp_path):
    @torch.inference_mode()
    def evaluate(net, loader):
        return {"loss": np.mean([mse_loss(net(x)[:, 0], y).item() for x, y in loader])}

    loader = DataLoader(TensorDataset(X, X[:, 1] + 1), 45)
    slopes, expected = OwnTask(tmp_path, network(1)).slopes(loader, model=network(1), evaluate=evaluate)
    assert slopes == pytest.approx(expected, rel=0.01, abs=5e-4)


def test_the_gradient_learns_nothing_if_evaluate_returns_to_training_mode(tmp_path):
    def evaluate(net, data):
        metrics = on_all(net, data)
        net.train()
        return metrics

    net = network()
    slopes, expected = OwnTask(tmp_path, net).slopes((X, Y), model=net, evaluate=evaluate)
    assert net[1].num_batches_tracked == 0
    assert slopes == pytest.approx(expected, rel=0.01, abs=2e-4)


def test_another_loss_has_a_gradient_only_if_it_is_given(tmp_path, caplog):
    def loss(net, batch):
        return l1_loss(net(batch[0]), batch[1])

    net = network(1).requires_grad_(False)
    task, holdout, options = OwnTask(tmp_path, net), (X, X[:, :1] + 9), {"model": net, "evaluate": loss}

    slopes, expected = task.slopes(holdout, loss=loss, **options)

    assert slopes == pytest.approx(expected, rel=0.01, abs=2e-3)
    assert not any(tensor.requires_grad or tensor.grad is not None for tensor in net.parameters())
    assert task.slopes(holdout, **options)[0] is None
    assert "scores by" not in caplog.text
    assert task.slopes(holdout, loss=lambda net, batch: loss(net, batch).item(), **options)[0] is None
    assert "North scores by many calls of `evaluate`, because the gradient fails" in caplog.text
    for wrong in ({"loss": nn.L1Loss(), **options}, {"loss": "mae", **options}, {"loss": loss, "model": net}):
        with pytest.raises(OptionError, match="`loss` only speeds up scoring"):
            task.slopes(holdout, **wrong)


def test_a_model_in_16_bits_has_nearly_the_gradient_of_one_in_32(tmp_path):
    def evaluate(net, data):
        return {"loss": cross_entropy(net(data[0]), data[1]).item()}

    task = OwnTask(tmp_path, network())
    exact = task.slopes((X, Y), model=network(), evaluate=evaluate)[1]
    slopes = task.slopes((X.bfloat16(), Y), model=network().bfloat16(), evaluate=evaluate)[0]
    assert slopes == pytest.approx(exact, abs=0.03 * max(map(abs, exact)))


def test_a_loss_that_has_agreed_is_tried_again_and_one_that_never_has_is_not(tmp_path):
    def agreeing(*rounds):
        offsets, task = [0], OwnTask(tmp_path, network())

        def evaluate(net, data):
            return {"loss": on_all(net, data)["loss"] + offsets[-1]}

        trainer, has_gradient = task.trainer((X, Y), (X, Y), model=network, fit=print, evaluate=evaluate), []
        for agrees in rounds:
            offsets.append(0 if agrees else 0.01)
            has_gradient.append(trainer.holdout_gradient(task.training, task.initial) is not None)
        return has_gradient

    assert agreeing(True, False, True) == [True, False, True]
    assert agreeing(False, True) == [False, False]


def test_a_job_with_a_gradient_evaluates_twice_in_a_round_and_pays_as_one_without():
    names, calls = ["A", "B", "C"], []
    data = {name: (X[place::3], Y[place::3]) for place, name in enumerate(names)}

    def fit(net, job):
        optimizer = torch.optim.SGD(net.eval().parameters(), 0.2)
        optimizer.zero_grad()
        cross_entropy(net(job.data[0]), job.data[1]).backward()
        optimizer.step()

    def paid(task, offset):
        def evaluate(net, data):
            calls.append(task)
            return {"loss": on_all(net, data)["loss"] + offset}

        local["A"].create_task(task, fl.weights_of(network()), rounds=2, budget=9000, masking=False)
        holdout = dict.fromkeys(names, (X, Y))
        result = local.train(task, data, holdout=holdout, model=network, fit=fit, evaluate=evaluate)
        return [result.scores[name].payment for name in names]

    with temporary_network(names, tokens=18000) as local:
        assert paid("gradient", 0) == pytest.approx(paid("differences", 0.1), rel=0.01)
    assert calls.count("gradient") <= 3 * (3 + 2 * 2) < calls.count("differences")


def test_under_masks_each_member_is_scored_and_opposite_labels_earn_least():
    names = ["A", "B", "C", "D"]
    data = dict.fromkeys(names, (X, Y)) | {"D": (X, 1 - Y)}

    def fit(net, job):
        optimizer = torch.optim.SGD(net.train().parameters(), 0.1)
        optimizer.zero_grad()
        cross_entropy(net(job.data[0]), job.data[1]).backward()
        optimizer.step()

    def normalised():
        torch.manual_seed(0)
        return nn.Sequential(nn.Linear(4, 8), nn.BatchNorm1d(8), nn.Tanh(), nn.Linear(8, 2))

    with temporary_network(names, tokens=800) as local:
        assert local["A"].create_task("t", fl.weights_of(normalised), rounds=2, budget=800).scoring.exchange
        result = local.train("t", data, holdout=data, model=normalised, fit=fit, evaluate=on_all)
        *honest, harmful = (score.contribution for score in result.scores.values())
    assert harmful < 0.5 < 1 < min(honest)
