"""Published ResNets, fine-tuned with an ordinary loop, against a hand-made FedAvg of `state_dict`s.

`make soak` runs these if the model hub answers.
"""

import copy
from types import SimpleNamespace

import pytest
import torch
from guides import follow_example
from network_in_memory import NAMES, network_in_memory
from pages import Page
from sklearn.datasets import load_digits
from soaking import SOAKING
from torch.nn.functional import cross_entropy, interpolate

import fabric_fl as fl
from fabric_fl.audit.replay import replay

pytestmark = [
    pytest.mark.soak,
    pytest.mark.skipif(not SOAKING, reason="`make soak` trains large models"),
    pytest.mark.timeout(1800),
]


def resnet(layers):
    from transformers import ResNetForImageClassification

    try:
        net = ResNetForImageClassification.from_pretrained(f"microsoft/resnet-{layers}")
    except OSError as error:
        pytest.skip(f"the model hub does not answer: {error}")
    torch.manual_seed(0)
    net.classifier[1] = torch.nn.Linear(net.classifier[1].in_features, 10)
    return net


def digits(rows):
    pixels, labels = map(torch.tensor, load_digits(return_X_y=True))
    return interpolate(pixels[rows].float().reshape(-1, 1, 8, 8) / 8 - 1, 48).expand(-1, 3, -1, -1), labels[rows]


def one_epoch(net, data, optimizer, size):
    for x, y in zip(*(part.split(size) for part in data), strict=True):
        optimizer.zero_grad()
        cross_entropy(net(x).logits, y).backward()
        optimizer.step()


def mean_of(states):
    return {name: sum(state[name].double() for state in states) / len(states) for name in states[0]}


@pytest.mark.parametrize("rate", [1e-3, 5e-5])
@pytest.mark.parametrize("fields", [{}, {"masking": True}], ids=["plain", "masked"])
def test_each_model_is_the_mean_of_the_trained_ones_and_the_audit_holds(tmp_path, rate, fields):
    first, trained = resnet(50), {1: [], 2: []}

    def fit(net, job):
        one_epoch(net.train(), job.data, torch.optim.SGD(net.parameters(), rate), 8)
        trained[job.round].append(copy.deepcopy(net.state_dict()))

    data = {name: digits(slice(number, 24, 3)) for number, name in enumerate(NAMES)}
    with network_in_memory(tmp_path, []) as network:
        me = network["North"]
        assert me.create_task("t", fl.weights_of(first), rounds=2, **fields).quantisation.wide
        assert not network.train("t", data, model=lambda: copy.deepcopy(first), fit=fit).problems
        for number, states in trained.items():
            expected = mean_of(states)
            for key, array in me.model("t", number).tensors.items():
                name = key.partition(":")[2]
                allowed = 1e-6 * (max(1, expected[name].abs().max()) if "running_" in name else 1)
                assert (torch.tensor(array) - expected[name]).abs().max() <= allowed, name
        assert [each.findings for each in replay(me.ledger, me._member.reader, "t", tmp_path / "audit")] == [(), ()]


def test_with_a_frozen_backbone_both_remedies_are_as_good_as_plain_fedavg(tmp_path, caplog):
    first, (x, y) = resnet(18), digits(slice(-300, None))
    first.resnet.requires_grad_(False)
    data = {name: digits(slice(number, 600, 3)) for number, name in enumerate(NAMES)}

    def usual_fit(net, job):
        one_epoch(net.train(), job.data, torch.optim.Adam(net.classifier.parameters(), 0.01), 20)

    def corrected_fit(net, job):
        net.train().resnet.eval()
        one_epoch(net, job.data, torch.optim.Adam(net.classifier.parameters(), 0.01), 20)

    @torch.no_grad()
    def accuracy(net):
        return (net.eval()(x).logits.argmax(1) == y).float().mean().item()

    plain = copy.deepcopy(first)
    for _ in range(3):
        nets = [copy.deepcopy(plain) for _ in NAMES]
        for net, own in zip(nets, data.values(), strict=True):
            usual_fit(net, SimpleNamespace(data=own))
        plain.load_state_dict(mean_of([net.state_dict() for net in nets]))
    reached = {}
    with network_in_memory(tmp_path, []) as network:
        for task, patterns, fit in (("eval", {}, corrected_fit), ("send", {"send": ["*running_*"]}, usual_fit)):
            network["North"].create_task(task, fl.weights_of(first, **patterns), rounds=3)
            reached[task] = accuracy(network.train(task, data, model=lambda: copy.deepcopy(first), fit=fit).model)

    print(f"plain FedAvg: {(expected := accuracy(plain)):.3f}; {reached}")
    assert min(reached.values()) >= expected - 0.02
    assert "FL-WARN-FROZEN-STATISTICS" not in caplog.text


def test_the_guide_prints_what_it_shows(tmp_path):
    resnet(18)

    (printed,) = follow_example(Page.read("fine-tuning.md"), tmp_path, r"≈[\d.]+").values()

    assert [float(line.split()[-1]) for line in printed.out.splitlines()] == pytest.approx([0.92, 0.69], abs=0.05)
