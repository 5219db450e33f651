"""Own code with PyTorch: whatever `fit` does to a module is sent, is declared local, or is reported."""

import copy
import random
import weakref

import numpy as np
import pytest
import torch
from network_in_memory import temporary_network
from own_tasks import OwnTask
from soaking import times
from torch import nn
from torch_network import LOSS, task_of

import fabric_fl as fl
from fabric_fl.learning import TorchTrainer
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.torch.model import describe_torch_model

X = torch.randn(24, 4, generator=torch.Generator().manual_seed(0))
DATA = (X, (X[:, 0] > 0).long())


def pretrained():
    torch.manual_seed(0)
    net = nn.Sequential()
    net.base = nn.Sequential(nn.utils.parametrizations.spectral_norm(nn.Linear(4, 4)), nn.BatchNorm1d(4))
    net.head = nn.Linear(4, 2)
    net.base.requires_grad_(False)
    return net


def step(net, job):
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    optimizer.zero_grad()
    nn.functional.cross_entropy(net(job.data[0].to(next(net.parameters()).dtype)), job.data[1]).backward()
    optimizer.step()


def unfreezing(net, job):
    step(net.requires_grad_(True), job)


def described_update(fit, net=None):
    described = describe_torch_model(pretrained(), LOSS, (4,), trained=("head.*",))
    trainer = TorchTrainer(DATA, model=net or pretrained(), fit=fit)
    return [trainer.train(task_of(described).for_round(j), described.initial, j).delta for j in (1, 2)][-1]


def test_an_unfrozen_layer_stops_the_job_and_what_the_error_says_to_write_sends_it(tmp_path):
    with pytest.raises(TrainerError, match=r"has changed base\.0\.bias and 3 more") as raised:
        OwnTask(tmp_path, pretrained()).update(DATA, model=pretrained(), fit=unfreezing)
    with pytest.raises(TrainerError, match=r"has changed base\.0\.bias and 3 more"):
        described_update(unfreezing)

    assert 'send=["base.0.bias", ' in raised.value.remedy
    task, own = OwnTask(tmp_path, pretrained(), {"send": "base.*"}, server={"step": "fedadam"}), pretrained()
    update = dict(zip(task.names, task.update(DATA, model=own, fit=unfreezing).delta.arrays(), strict=True))
    assert update["base.1.weight"] == pytest.approx(1 - own.base[1].weight.detach().numpy())
    assert update["base.1.weight"].any()
    assert [task.names[place] for place in task.record.server.statistics] == [
        "base.1.running_mean",
        "base.1.running_var",
    ]


@pytest.mark.parametrize(
    "fit",
    [
        lambda net, job: step(net.double(), job),
        lambda net, job: (step(net.bfloat16(), job), net.float()),
        lambda net, job: (net.half().float(), step(net, job)),
        lambda net, job: (net.load_state_dict(copy.deepcopy(net.state_dict()), assign=True), step(net, job)),
        lambda net, job: (step(other := copy.deepcopy(net).bfloat16(), job), other.float())[1],
    ],
    ids=["double", "bfloat16 and back", "half and back", "new tensors", "a cast copy"],
)
def test_harmless_changes_of_a_frozen_base_are_undone(tmp_path, caplog, fit):
    own, described = pretrained(), pretrained()

    assert all(update.flat().any() for update in OwnTask(tmp_path, own).rounds(2, DATA, model=own, fit=fit))
    assert described_update(fit, described).flat().any()

    for net in (own, described):
        for name, value in pretrained().base.state_dict().items():
            assert name.endswith("tracked") or net.base.state_dict()[name].to(value).equal(value), name
    assert not caplog.text


def test_a_frozen_embedding_may_shorten_its_rows_and_a_tied_weight_may_not_be_untied(tmp_path):
    net = nn.Sequential(nn.Embedding.from_pretrained(X.clone(), max_norm=0.1), nn.Linear(4, 4), nn.Linear(4, 4))
    net[2].weight = net[1].weight
    task, data = OwnTask(tmp_path, net), (torch.arange(24), DATA[1])

    def fit(net, job):
        net(job.data[0])
        if job.round == 2:
            net[2].weight = nn.Parameter(net[2].weight.detach().clone())
        net[2].weight.data += 1

    with pytest.raises(TrainerError, match=r"has changed 2\.weight"):
        task.rounds(2, data, model=net, fit=fit)
    assert net[0].weight.equal(X)


def test_a_cast_does_not_hide_a_change(tmp_path):
    with pytest.raises(TrainerError, match=r"has changed base\.0\.bias"):
        OwnTask(tmp_path, pretrained()).update(
            DATA, model=pretrained(), fit=lambda net, job: unfreezing(net.double(), job)
        )


def test_after_an_exception_in_training_mode_the_same_module_continues(tmp_path):
    task, own = OwnTask(tmp_path, pretrained()), pretrained()
    with pytest.raises(ZeroDivisionError):
        task.update(DATA, model=own, fit=lambda net, job: (step(net.train(), job), 1 / 0))

    assert task.update(DATA, model=own, fit=step).delta.flat().any()


def test_the_old_memory_of_a_base_that_fit_has_cast_is_released(tmp_path):
    own = pretrained()
    memory = weakref.ref(own.base[0].bias.untyped_storage())
    trainer = OwnTask(tmp_path, own).trainer(DATA, model=own, fit=lambda net, job: step(net.double(), job))
    task = OwnTask(tmp_path, pretrained())

    trainer.train(task.training, task.initial, 1)

    assert memory() is None


@pytest.mark.parametrize(
    "form",
    [
        lambda net: copy.deepcopy(net.state_dict()),
        lambda net: copy.deepcopy(nn.DataParallel(net).state_dict()),
        lambda net: {"head.bias": net.head.bias.detach().numpy().copy()},
        lambda net: [value.numpy().copy() for value in net.state_dict().values()],
        lambda net: copy.deepcopy(net.state_dict()).values(),
    ],
    ids=["state_dict", "of a wrapper", "a part", "list", "values"],
)
def test_the_returned_weights_of_the_best_epoch_are_sent(tmp_path, caplog, form):
    def fit(net, job):
        net.head.bias.data += 1
        best = form(net)
        net.head.bias.data += 5
        return best

    for update in (
        OwnTask(tmp_path, pretrained()).update(DATA, model=pretrained, fit=fit).delta,
        described_update(fit),
    ):
        assert update.arrays()[-1] == pytest.approx(-1)
    assert not caplog.text


@pytest.mark.parametrize(
    ("returned", "warnings"),
    [
        (lambda best, net: {"epoch": 3, "state": best.state_dict()}, 1),
        (lambda best, net: (best, 0.3), 1),
        (lambda best, net: (net.state_dict(), 0.3), 0),
        (lambda best, net: {"loss": torch.tensor(0.3), "curve": torch.ones(2)}, 0),
    ],
)
def test_other_weights_inside_a_returned_value_are_reported_once(tmp_path, caplog, returned, warnings):
    def fit(net, job):
        best = copy.deepcopy(net)
        step(net, job)
        return returned(best, net)

    OwnTask(tmp_path, pretrained()).rounds(2, DATA, model=pretrained, fit=fit)

    assert caplog.text.count("where they are ignored") == warnings


def test_a_tensor_that_fit_adds_is_reported_once(tmp_path, caplog):
    def fit(net, job):
        net.head.register_buffer("class_weights", torch.ones(2))
        step(net, job)

    OwnTask(tmp_path, pretrained()).rounds(2, DATA, model=pretrained, fit=fit)

    assert caplog.text.count("has added head.class_weights") == 1


def test_a_fit_that_stops_stepping_is_rejected_and_one_that_keeps_its_first_weights_is_not(tmp_path):
    def only_once(net, job):
        if job.round == 1:
            step(net, job)

    def keeping_the_best(net, job):
        first = copy.deepcopy(net.state_dict())
        step(net, job)
        if job.round > 1:
            net.load_state_dict(first)

    for train in (
        described_update,
        lambda fit: OwnTask(tmp_path, pretrained()).rounds(2, DATA, model=pretrained, fit=fit)[1],
    ):
        assert not train(keeping_the_best).flat().any()
        with pytest.raises(TrainerError, match="no optimizer step and changed no weight in round 2"):
            train(only_once)


def test_pytorch_draws_anew_in_each_round_and_a_constant_seed_is_warned_of(tmp_path, caplog):
    def noisy(net, job):
        net.head.bias.data += torch.randn(2)

    def like_hugging_face(net, job):
        torch.manual_seed(42)
        net.head.bias.data += torch.randn(job.round + 1)[:2]

    first, second = OwnTask(tmp_path, pretrained()).rounds(2, DATA, model=pretrained, fit=noisy)
    assert first != second
    assert not caplog.text

    OwnTask(tmp_path, pretrained()).rounds(2, DATA, model=pretrained, fit=like_hugging_face)
    described_update(like_hugging_face)
    assert caplog.text.count("gives PyTorch the same seed") == 2


# Random modules and random `fit`s, on a network

SIZES = {"North": 10, "South": 25, "East": 28}
KINDS = ("trained", "trained", "frozen", "tied", "buffer", "counter", "order", "mask")


class Scenario:
    """A random module, what `weights_of` is told, and what each organisation's `fit` does to each array."""

    def __init__(self, seed):
        draw = random.Random(seed)
        kinds = ["trained", *draw.choices(KINDS, k=draw.randint(1, 5))]
        self.seed, self.kinds = seed, {f"{kind}{place}": kind for place, kind in enumerate(kinds)}
        self.scales = {name: draw.choices([1, 1e-10, 1e10], [16, 1, 1])[0] for name in self.kinds}
        usual = ("trained", "buffer", "counter")
        self.changed = {name for name, kind in self.kinds.items() if draw.random() < (0.9 if kind in usual else 0.25)}
        self.changed.add("trained0")
        others = [name for name, kind in self.kinds.items() if kind in ("order", "mask", "frozen")]
        self.unlike = {name for name in others if draw.random() < 0.2}
        self.local = [name for name in others if draw.random() < 0.25]
        self.send = [name for name in others if "frozen" in name and name not in self.local and draw.random() < 0.4]
        self.ending = draw.choice(["in place", "state_dict", "copy", "cast"])
        self.fields = {"masking": {"groups": 1}} if draw.random() < 0.25 else {}

    def module(self, owner="North"):
        net = nn.Module()
        for place, (name, kind) in enumerate(self.kinds.items()):
            generator = torch.Generator().manual_seed(
                100 * self.seed + place + 50 * (name in self.unlike and owner == "East")
            )
            values = torch.randn(40, generator=generator)
            integers = {"counter": torch.tensor(0), "order": values.argsort(), "mask": values > 0}
            if kind == "tied":
                setattr(net, name, net.trained0)
            elif kind in ("trained", "frozen"):
                setattr(net, name, nn.Parameter(values * self.scales[name], kind == "trained"))
            else:
                net.register_buffer(name, integers.get(kind, values * self.scales[name]))
        return net

    @torch.no_grad()
    def train(self, net, size):
        for name in sorted(self.changed):
            array, kind = getattr(net, name), self.kinds[name]
            if kind in ("order", "mask"):
                array.copy_(array.roll(size))
            else:
                array += size if kind == "counter" else size / 50 * self.scales["trained0" if kind == "tied" else name]

    def fit(self, net, job):
        self.train(net.double() if self.ending == "cast" else net, job.data)
        if self.ending in ("in place", "cast"):
            return None
        best = copy.deepcopy(net)
        net.trained0.data += 7
        return best if self.ending == "copy" else best.state_dict()

    def average(self):
        """Return the weighted mean of the whole modules, each trained from the creator's values of what is sent."""
        states = []
        for size in SIZES.values():
            self.train(net := self.module(), size)
            states.append(net.state_dict())
        return {
            name: np.average([state[name].double() for state in states], 0, [*SIZES.values()]) for name in self.kinds
        }

    def faults(self):
        """Return the arrays that could not be averaged."""
        sent = {name for name, kind in self.kinds.items() if kind in ("trained", "buffer") or name in self.send}
        omitted = (
            {name for name, kind in self.kinds.items() if kind in ("frozen", "order", "mask")} - sent - {*self.local}
        )
        return omitted & (self.changed | self.unlike) | {name for name in sent & self.changed if self.scales[name] != 1}


@pytest.mark.soak
def test_a_random_fit_gives_the_average_of_whole_modules_or_an_error_that_names_the_array():
    outcomes = []
    with temporary_network(list(SIZES)) as network:
        for seed in range(times(40, 1000)):
            case, task = Scenario(seed), f"random-{seed}"
            described = fl.weights_of(case.module(), send=case.send, local=case.local)
            network["North"].create_task(
                task, described, rounds=1, min_updates=3, scoring={"rule": "none"}, accept=True, **case.fields
            )

            def evaluate(net, data, case=case):
                state = net.state_dict()
                return {
                    "loss": sum(
                        float(state[name].double().sum()) / case.scales[name]
                        for name in state
                        if state[name].is_floating_point() and "tied" not in name
                    )
                }

            options = {"model": {name: case.module(name) for name in SIZES}, "fit": case.fit, "evaluate": evaluate}
            try:
                model = network.train(
                    task, SIZES, holdout=dict.fromkeys(SIZES, "any"), examples=SIZES, accept=True, **options
                ).model
            except fl.FabricFLError as error:
                outcomes.append(error.code)
                if not any(name in error.message for name in case.faults()):
                    raise
                continue
            outcomes.append("average")
            assert not case.faults(), seed
            for name, expected in case.average().items():
                if name not in case.local and case.kinds[name] != "counter":
                    scale = case.scales["trained0" if case.kinds[name] == "tied" else name]
                    np.testing.assert_allclose(
                        model.state_dict()[name].double(), expected, atol=1e-5 * scale, err_msg=f"{seed} {name}"
                    )

    assert set(outcomes) == {"average", "FL-TRAINER-RESULT", "FL-MODEL-SHAPE", "FL-TRAIN-QUANTISATION"}
    assert outcomes.count("average") > len(outcomes) / 3
