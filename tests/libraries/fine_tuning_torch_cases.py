"""The habits of fine-tuning give FedAvg's model or a warning: frozen backbones, augmentation, warm-up and graphs."""

import copy
import re
import sys
from contextlib import nullcontext
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from network_in_memory import NAMES, network_in_memory
from own_tasks import OwnTask
from torch import nn
from torch.utils.data import DataLoader, Dataset
from torch_network import LOSS, task_of

import fabric_fl as fl
from fabric_fl.learning import TorchTrainer
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.torch.model import describe_torch_model

X = torch.randn(48, 4, generator=torch.Generator().manual_seed(0))
DATA = (X, (X[:, 0] > 0).long())
FROZEN, CHANGING = "FL-WARN-FROZEN-STATISTICS", "FL-WARN-CHANGING-HOLDOUT"


def build(normalisation=lambda: nn.BatchNorm1d(4)):
    torch.manual_seed(0)
    net = nn.Sequential()
    net.backbone, net.head = nn.Sequential(nn.Linear(4, 4), normalisation()).requires_grad_(False), nn.Linear(4, 2)
    return net


def step(net, job, rate=0.1):
    x, y = job.data if isinstance(job.data, tuple) else DATA
    optimizer = torch.optim.SGD(net.parameters(), rate)
    optimizer.zero_grad()
    nn.functional.cross_entropy(net(x), y).backward()
    optimizer.step()


def in_training_mode(net, job):
    for layer in net.modules():
        layer.training = True
    step(net, job)


def codes(caplog):
    return re.findall(r"FL-WARN-[A-Z-]+", caplog.text)


def after_train(net, job):
    step(net.train(), job)


def in_a_copy(net, job):
    after_train(best := copy.deepcopy(net), job)
    return best


@pytest.mark.parametrize("fit", [after_train, in_a_copy])
@pytest.mark.parametrize("normalisation", [lambda: nn.BatchNorm1d(4), lambda: nn.utils.spectral_norm(nn.Linear(4, 4))])
def test_a_frozen_normalisation_stays_in_evaluation_mode_throughout_fit(tmp_path, caplog, fit, normalisation):
    net, expected, original = build(normalisation), build(normalisation).eval(), nn.Module.train
    step(expected, SimpleNamespace(data=DATA))

    OwnTask(tmp_path, net).update(DATA, model=net, fit=fit)

    assert torch.equal(net.head.weight, expected.head.weight)
    assert not codes(caplog)
    assert nn.Module.train is original
    assert net.train().backbone[1].training


def test_a_frozen_backbone_in_training_mode_is_a_problem_until_it_is_corrected(tmp_path, caplog):
    def corrected_in_round_two(net, job):
        net.backbone[1].training = job.round == 1 or job.organisation == "North"
        step(net, job)

    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("t", fl.weights_of(build), rounds=2)
        result = network.train("t", dict.fromkeys(NAMES, DATA), model=build, fit=corrected_in_round_two)

    assert codes(caplog) == [FROZEN]
    problems = {each.members[0]: each for each in result.problems if each.kind == "frozen-statistics"}
    assert {name: each.is_current for name, each in problems.items()} == {"North": True, "South": False, "East": False}
    assert "'backbone.1'" in problems["North"].finding


@pytest.mark.parametrize(
    "normalisation",
    [
        lambda: nn.BatchNorm1d(4),
        lambda: nn.utils.spectral_norm(nn.Linear(4, 4)),
        lambda: nn.utils.parametrizations.spectral_norm(nn.Linear(4, 4), n_power_iterations=1).apply(_forget_vectors),
    ],
)
def test_what_the_warning_says_to_send_ends_it(tmp_path, caplog, normalisation):
    OwnTask(tmp_path, build(normalisation)).rounds(2, DATA, model=build(normalisation), fit=in_training_mode)
    assert codes(caplog) == [FROZEN]
    pattern = re.search(r'send=\["(.*?)"\]', caplog.text)[1]
    caplog.clear()

    task = OwnTask(tmp_path / "sent", build(normalisation), {"send": [pattern]})
    task.rounds(2, DATA, model=build(normalisation), fit=in_training_mode)

    assert len(task.names) == 4
    assert FROZEN not in codes(caplog)


def _forget_vectors(layer):
    if hasattr(layer, "_u"):
        layer._v.fill_(0.5)


def by_hugging_face(net, job, folder):
    from transformers import Trainer, TrainingArguments

    class WithLoss(Trainer):
        def compute_loss(self, model, batch, **_):
            return nn.functional.cross_entropy(model(batch["x"]), batch["y"])

    settings = TrainingArguments(folder, max_steps=1, seed=job.seed, save_strategy="no", remove_unused_columns=False)
    WithLoss(net, settings, train_dataset=[{"x": x, "y": y} for x, y in zip(*DATA, strict=True)]).train()


def by_lightning(net, _job, folder):
    import lightning

    class Module(lightning.LightningModule):
        def training_step(self, batch):
            return nn.functional.cross_entropy(self.net(batch[0]), batch[1])

        def configure_optimizers(self):
            return torch.optim.SGD(self.net.head.parameters(), 0.1)

    module = Module()
    module.net = net.train()  # as Lightning advises if it finds layers in evaluation mode
    trainer = lightning.Trainer(max_steps=1, barebones=True, default_root_dir=folder)
    trainer.fit(module, DataLoader(torch.utils.data.TensorDataset(*DATA), 8))


@pytest.mark.release
@pytest.mark.parametrize("train", [by_hugging_face, by_lightning])
def test_sending_the_statistics_works_with_a_trainer_that_sets_the_mode(tmp_path, caplog, train):
    def fit(net, job):
        train(net, job, tmp_path)

    OwnTask(tmp_path, build()).update(DATA, model=build, fit=fit)
    task, net = OwnTask(tmp_path / "sent", build(), {"send": ["*running_*"]}), build()
    update = dict(zip(task.names, task.update(DATA, model=net, fit=fit).delta.arrays(), strict=True))

    assert FROZEN not in codes(caplog)
    assert -update["backbone.1.running_mean"] == pytest.approx(net.backbone[1].running_mean.numpy())
    assert update["backbone.1.running_mean"].all()


@pytest.mark.parametrize(("fit", "expected"), [(after_train, []), (in_training_mode, [FROZEN])])
def test_a_fit_in_a_described_task_is_treated_alike(caplog, fit, expected):
    described = describe_torch_model(build(), LOSS, (4,), trained=("head.*",))
    TorchTrainer(DATA, model=build(), fit=fit).train(task_of(described).for_round(1), described.initial, 1)

    assert codes(caplog) == expected


class Records(Dataset):
    def __init__(self, noise=lambda: 0):
        self.noise, self.reads = noise, 0

    def __len__(self):
        return len(X)

    def __getitem__(self, row):
        self.reads += 1
        return X[row] + self.noise(), DATA[1][row]


def own_generator():
    return Records(np.random.default_rng(0).random)


def augmented():
    return Records(lambda: torch.rand(1))


def forking_loader():
    """Its data set has a lambda, so only a forked worker can read it, which is not the default since Python 3.14."""
    return DataLoader(augmented(), 8, num_workers=1, multiprocessing_context="fork")


def measure(net, data):
    batches = list(data if isinstance(data, DataLoader) else DataLoader(data, 8))
    noise = torch.rand(1).item()  # as in a variational autoencoder
    return {"loss": noise + np.mean([nn.functional.cross_entropy(net(x), y).item() for x, y in batches])}


@pytest.mark.parametrize(
    ("data", "holdout", "is_warned", "is_published"),
    [
        pytest.param(own_generator, lambda: 0.3, True, True, id="share, own generator"),
        pytest.param(Records, own_generator, True, True, id="own generator"),
        pytest.param(lambda: DataLoader(augmented(), 8, True), lambda: 0.3, True, False, id="share, augmented"),
        pytest.param(forking_loader, lambda: 0.3, True, False, id="share, workers"),
        pytest.param(augmented, augmented, False, False, id="seeded"),
        pytest.param(Records, lambda: 0.3, False, False, id="share"),
        pytest.param(Records, lambda: DataLoader(Records(), 8, True, generator=torch.Generator()), 0, 0, id="shuffled"),
    ],
)
def test_a_holdout_that_changes_between_reads_gets_a_warning(tmp_path, caplog, data, holdout, is_warned, is_published):
    held_out = holdout() if isinstance(holdout(), float) else {name: holdout() for name in NAMES}
    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("t", fl.weights_of(build), rounds=1, masking=False)
        result = network.train(
            "t", {name: data() for name in NAMES}, holdout=held_out, model=build, fit=step, evaluate=measure
        )
        metrics = network["North"].ledger.find_settlement("t", 1).metrics

    assert codes(caplog).count(CHANGING) == is_warned
    assert ("unrelated.changing-holdout" in metrics) == is_published
    assert [*result.history[-1]["mean"]] == ["loss"]
    assert sys.getprofile() is None


class Shuffling(Records):
    """Like a Keras generator, it gives batches, and shuffles its records after each epoch."""

    def __getitem__(self, row):
        return super().__getitem__((row + self.reads // len(X)) % len(X))

    def on_epoch_end(self):
        pass


class Lazy(Records):
    def __getitem__(self, row):
        return type(
            "OnDisk", (), {"__array__": lambda _self, *_, **__: np.array(super(Lazy, self).__getitem__(0)[0])}
        )()


@pytest.mark.parametrize(("holdout", "reads"), [(Shuffling, 2 * len(X)), (Lazy, 0)])
def test_shuffled_batches_get_no_warning_and_lazy_arrays_are_not_loaded(tmp_path, caplog, holdout, reads):
    def evaluate(_net, data):
        return float(len([data[row] for row in range(len(data))]))

    task, held_out = OwnTask(tmp_path, build()), holdout()
    task.trainer(DATA, held_out, model=build, fit=step, evaluate=evaluate).evaluate(task.training, task.initial)

    assert (codes(caplog), held_out.reads) == ([], reads)


def test_the_check_reads_no_example_itself(tmp_path):
    holdout = own_generator()
    task = OwnTask(tmp_path, build())
    trainer = task.trainer(DATA, holdout, model=build, fit=step, evaluate=measure)
    trainer.evaluate(task.training, task.initial)

    assert trainer.has_changing_holdout()
    assert holdout.reads == 2 * len(X)


@pytest.mark.parametrize(("records", "expected"), [(augmented, [CHANGING]), (Records, [])])
def test_the_built_in_loop_has_the_same_check(caplog, records, expected):
    described = describe_torch_model(build(), LOSS, (4,), trained=("head.*",))
    trainer = TorchTrainer(records(), 0.3, model=build())
    for _ in range(2):
        trainer.evaluate(task_of(described), described.initial)

    assert codes(caplog) == expected


@pytest.mark.parametrize(("records", "kinds"), [(Records, ["harmful"]), (own_generator, [])])
def test_nobody_is_named_harmful_by_holdouts_that_change(tmp_path, records, kinds):
    def fit(net, job):
        step(net, job, 0.5)
        if job.organisation == "East":
            net.head.weight.data.neg_()

    def evaluate(net, data):
        x, y = next(iter(DataLoader(data, len(data))))
        return {"loss": nn.functional.cross_entropy(net(X), y) + 0 * x.sum()}

    with network_in_memory(tmp_path, []) as network:
        network["North"].create_task("t", fl.weights_of(build), rounds=4, guard=False, masking=False)
        holdout = {name: records() for name in NAMES}
        result = network.train(
            "t", dict.fromkeys(NAMES, DATA), holdout=holdout, model=build, fit=fit, evaluate=evaluate
        )

    assert [each.kind for each in result.problems if each.kind == "harmful"] == kinds


def with_scaler(**options):
    scaler = torch.amp.GradScaler("cpu", init_scale=2.0**127, backoff_factor=2.0**-111)

    def fit(net, _job):
        optimizer = torch.optim.AdamW(net.head.parameters(), 0.1, **options)
        optimizer.zero_grad()
        scaler.scale(100 * nn.functional.cross_entropy(net(X), DATA[1])).backward()
        scaler.step(optimizer)
        scaler.update()

    return fit


def with_warm_up():
    return lambda net, job: step(net, job, 0.1 * (job.round - 1))


@pytest.mark.parametrize(
    ("make_fit", "cause"),
    [(with_scaler, "loss scaler"), (lambda: with_scaler(fused=True), "loss scaler"), (with_warm_up, "warm-up")],
)
def test_a_round_whose_steps_are_all_skipped_does_not_end_the_task(tmp_path, caplog, make_fit, cause):
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        network["North"].create_task("t", fl.weights_of(build), rounds=2)
        result = network["North"].train("t", DATA, model=build, fit=make_fit())

    assert (codes(caplog), cause in caplog.text) == (["FL-WARN-NOT-TRAINED"], True)
    assert not result.model.head.weight.equal(build().head.weight)


@pytest.mark.parametrize("make_fit", [with_scaler, with_warm_up])
def test_a_fit_that_trains_another_model_still_gets_its_error(tmp_path, make_fit):
    fit = make_fit()
    with pytest.raises(TrainerError, match="has changed no weight in round 2"):
        OwnTask(tmp_path, build()).rounds(2, DATA, model=build, fit=lambda net, job: fit(copy.deepcopy(net), job))


class Graph:
    """Like PyTorch Geometric's `Data`, it has named fields, which its `len` counts."""

    def __len__(self):
        return 3

    def __getitem__(self, name):
        return {"x": X}[name]

    def keys(self):
        return ["x", "y", "edge_index"]


class Rows:
    def __len__(self):
        return 3

    def __getitem__(self, row):
        raise AssertionError("counting has read a record")


class Batches:
    def __len__(self):
        return 3

    def __iter__(self):
        return iter([(X[:4], X[:4, 0])] * 3)


@pytest.mark.parametrize(
    ("data", "count"),
    [(Graph(), None), ({"graph": Graph()}, None), (Batches(), None), (Rows(), 3), ([Graph()] * 5, 5), (Records(), 48)],
)
def test_a_len_that_may_not_count_records_needs_examples_and_leaves_a_holdout_uncounted(tmp_path, caplog, data, count):
    task, code = OwnTask(tmp_path, build()), {"model": build, "fit": step, "evaluate": lambda *_: 1.0}
    trainer = task.trainer(data, data, examples=7, **code)

    with nullcontext() if count else pytest.raises(fl.FabricFLError, match="whose `len` may count"):
        task.trainer(data, data, **code)

    assert not codes(caplog)
    assert trainer.holdout_examples(task.training, task.initial) == count
