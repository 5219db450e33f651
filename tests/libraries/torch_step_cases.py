"""The check that compares training steps, with PyTorch."""

import logging

import pytest
import torch
from torch import nn

from fabric_fl.learning import ModelError
from fabric_fl.tasks.arguments import draft_of


def network(*last):
    return nn.Sequential(nn.Linear(3, 4), nn.BatchNorm1d(4), nn.Dropout(), nn.ReLU(), nn.Linear(4, 2), *last)


def drafted(net, **fields):
    """Return a module's task, and show that the module is as it was, also if the task is rejected."""

    def state():
        flags = [(part.requires_grad, part.grad is None) for part in net.parameters()]
        values = [part.tolist() for part in net.state_dict().values()]
        return flags, values, [layer.training for layer in net.modules()]

    before = state()
    try:
        return draft_of(net, {"id": "t", "trainers": ["Org1MSP"], "input": 3, "loss": nn.CrossEntropyLoss()} | fields)
    finally:
        assert state() == before


def only_the_head(net):
    return {"client_optimizer": torch.optim.SGD(net[4].parameters(), 0.1)}, "in 0.weight, 0.bias, 1.weight, 1.bias"


def hook_on_a_gradient(net):
    net[4].bias.register_hook(lambda gradient: gradient * 0.9)
    return {}, "in 4.bias(?!,)"


def limit_after_each_step(net):
    optimizer = torch.optim.Adam(net.parameters())
    optimizer.register_step_post_hook(lambda *_: net[0].weight.data.clamp_(-100, 100))
    return {"client_optimizer": optimizer}, "in 0.weight(?!,)"


def clipping_before_each_step(net):
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    optimizer.register_step_pre_hook(lambda *_: nn.utils.clip_grad_value_(net[4].parameters(), 50))
    return {"client_optimizer": optimizer}, "in 4.weight, 4.bias"


def hook_on_the_loss(_net):
    loss = nn.CrossEntropyLoss()
    loss.register_forward_hook(lambda _loss, given, value: value + given[0].square().mean())
    return {"loss": loss}, "0.weight"


@pytest.mark.parametrize(
    "case", [only_the_head, hook_on_a_gradient, limit_after_each_step, clipping_before_each_step, hook_on_the_loss]
)
def test_step_check_rejects_lost_settings_and_names_the_weights_that_differ(case):
    net = network()
    fields, names = case(net)

    with pytest.raises(ModelError, match=f"would lose.*{names}"):
        drafted(net, **fields)


def test_step_check_compares_and_accepts_supported_settings(caplog):
    caplog.set_level(logging.INFO, "fabric_fl")
    for kind in (nn.BCEWithLogitsLoss, nn.MSELoss, nn.L1Loss, nn.HuberLoss):
        drafted(network(), loss=kind())
    drafted(network(nn.Sigmoid()), loss=nn.BCELoss())
    drafted(network().double())
    drafted(network().requires_grad_(False))
    drafted(network(), client_optimizer=torch.optim.Adam(network().parameters()))
    for make in (torch.optim.AdamW, lambda parts: torch.optim.SGD(parts, 0.1, momentum=0.5)):
        net = network()
        net[0].requires_grad_(False)
        used = make(list(net[1:].parameters()))
        net(torch.randn(4, 3)).sum().backward()
        used.step()
        state = str(used.state)
        drafted(net, client_optimizer=used)
        drafted(net, client_optimizer=used, trained="4.*")
        assert str(used.state) == state

    assert "not compared" not in caplog.text
