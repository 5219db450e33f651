"""Right programs with PyTorch get no warning, and their nearest mistakes still do."""

import copy
import os
import subprocess
import sys
import warnings

import pytest
import torch
from own_tasks import OwnTask
from torch import nn

X = torch.randn(30, 4, generator=torch.Generator().manual_seed(0))
DATA = (X, torch.arange(30) % 3)


def fit(net, job):
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    optimizer.zero_grad()
    nn.functional.cross_entropy(net(job.data[0]), job.data[1]).backward()
    optimizer.step()


def codes(caplog):
    return [record.code for record in caplog.records]


class Shifted(nn.Linear):
    def __init__(self, shift):
        super().__init__(4, 3)
        self.register_buffer("shift", shift)

    def forward(self, x):
        return super().forward(x - self.shift)


def test_a_buffer_that_differs_gets_a_warning_without_another_call_of_the_builder(tmp_path, caplog):
    built = []  # A builder may keep an optimizer for the model that it has returned last.

    def build():
        built.append(Shifted(X.mean(0)))
        return built[-1]

    OwnTask(tmp_path, Shifted(torch.zeros(4))).update(DATA, model=build, fit=fit)

    assert (codes(caplog), len(built)) == (["FL-WARN-DIFFERENT-ARRAYS"], 1)


def test_the_base_of_an_orthogonal_layer_gets_no_warning(tmp_path, caplog):
    first, second = (nn.utils.parametrizations.orthogonal(nn.Linear(4, 3)) for _ in range(2))

    OwnTask(tmp_path, first).update(DATA, model=second, fit=fit)

    assert not codes(caplog)


def test_a_moving_average_copy_may_stay_in_evaluation_mode(tmp_path, caplog):
    class Averaged(nn.Module):
        def __init__(self):
            super().__init__()
            self.net = nn.Sequential(nn.BatchNorm1d(4), nn.Linear(4, 3))
            self.average = copy.deepcopy(self.net).eval()

    def averaging(model, job):
        fit(model.net, job)
        for mean, value in zip(*(each.state_dict().values() for each in (model.average, model.net)), strict=True):
            mean.copy_(0.9 * mean + 0.1 * value)

    OwnTask(tmp_path, Averaged()).update(DATA, model=Averaged, fit=averaging)

    assert not codes(caplog)


def test_a_local_layer_with_the_shape_of_a_shared_array_has_not_replaced_it(tmp_path, caplog):
    class Prototypes(nn.Linear):
        def __init__(self):
            super().__init__(4, 3)
            self.register_buffer("means", torch.zeros(3, 4))

    def sharing_means(net, job):
        fit(net, job)
        net.means += 1

    task = OwnTask(tmp_path, Prototypes(), {"local": ["weight", "bias"], "send": ["means"]})
    task.rounds(2, DATA, model=Prototypes, fit=sharing_means)

    assert not codes(caplog)


def test_a_trial_of_the_usual_loss_shows_no_warning_of_pytorch(tmp_path):
    class Warns(nn.Linear):
        def forward(self, x):
            if torch.is_grad_enabled():
                warnings.warn("this needs more memory with gradients", stacklevel=1)
            return super().forward(x)

    @torch.no_grad()
    def evaluate(net, data):
        return nn.functional.cross_entropy(net(data[0]), data[1])

    task = OwnTask(tmp_path, Warns(4, 3))
    trainer = task.trainer(DATA, DATA, model=Warns(4, 3), fit=fit, evaluate=evaluate)

    with warnings.catch_warnings(record=True, action="always") as shown:
        assert trainer.holdout_gradient(task.training, task.initial) is not None

    assert not shown


FORKING = """
import torch, fabric_fl as fl

def fit(net, job):
    for _ in range(3):
        for row in torch.utils.data.DataLoader(job.data, 4, num_workers=1):
            net.bias.data += 1

with fl.local_network(["North", "South"]) as network:
    network["North"].create_task("t", fl.weights_of(torch.nn.Linear(1, 1)), rounds=2)
    network.train("t", dict.fromkeys(network, torch.ones(8)), model=torch.nn.Linear(1, 1), fit=fit)
"""


@pytest.mark.release
def test_grpc_prints_nothing_for_a_fork():
    variables = {name: value for name, value in os.environ.items() if not name.startswith("GRPC_")}

    done = subprocess.run([sys.executable, "-c", FORKING], env=variables, capture_output=True, text=True, check=True)

    assert "gRPC" not in done.stderr
