"""Each row belongs to one record: what `job.private` rejects in a model, and what `check_private_loop` measures."""

import copy
import random
from typing import NamedTuple

import numpy as np
import pytest
import torch
from opacus.layers import DPRNN
from own_tasks import OwnTask
from private_loss_opacus_cases import CLASS_WEIGHTS, LOSSES, MEANS, OTHER_REDUCTIONS, each
from sequence_models import CODES, MODELS, Layers, backbone, codes_of, lengths_of, longest_first, records
from soaking import times
from torch import nn
from torch.nn import functional
from torch.utils.checkpoint import checkpoint
from torch.utils.data import Dataset

from fabric_fl.learning import DataError, ModelError
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.privacy import dp_sgd
from fabric_fl.learning.torch import private_round
from fabric_fl.testing import check_private_loop

DATA = records(40)


def fit_with(loss):
    def fit(net, job):
        weights = [weight for weight in net.parameters() if weight.requires_grad]
        optimizer, batches = job.private(net, torch.optim.SGD(weights, 0.1), job.data)
        for x, y in batches:
            loss(net, x, y).backward()
            optimizer.step()

    return fit


def plain(net, x, y):
    return functional.cross_entropy(net(x), y)


def plain_with(model):
    return lambda net, x, y: functional.cross_entropy(*model.outputs_and_labels(net, x, y))


def compiled(function):
    torch.compiler.reset()  # Otherwise PyTorch soon reaches its limit of versions, and no longer compiles.
    return torch.compile(function, backend="aot_eager")


@pytest.fixture
def clipped_sum(tmp_path, monkeypatch):
    """Return a function that takes a round's steps without noise, and returns the last sum in clipping norms."""
    monkeypatch.setattr(dp_sgd, "normal", lambda count, random: np.zeros(count))

    def train(net, loss, data=DATA, clip=1, epochs=1):
        net, privacy = copy.deepcopy(net), {"noise": 1, "clip": f"{clip:f}", "batches": 1}
        task = OwnTask(tmp_path, net, purpose="care", privacy=privacy, training={"epochs": epochs})
        task.site.metrics.note_update(1)  # Without noise, a step may change nothing.
        task.update(data, model=net, fit=fit_with(loss))
        gradients = [weight.grad.flatten() for weight in net.parameters() if weight.requires_grad]
        return torch.cat(gradients).double().numpy() * len(data[1]) / clip

    return train


class HiddenSum(torch.autograd.Function):
    @staticmethod
    def forward(context, losses):
        context.shape = losses.shape
        return losses.sum()

    @staticmethod
    def backward(context, gradient):
        return gradient.expand(context.shape)


def with_features(change):
    return lambda x: torch.cat([change(x[:, :4]), x[:, 4:]], 1)


MIXING = {
    "mixup": with_features(lambda x: 0.7 * x + 0.3 * x[torch.randperm(len(x))]),
    "the next record": with_features(lambda x: x - x.roll(1, 0)),
    "standardised": with_features(lambda x: (x - x.mean(0)) / x.std(0)),
    "scaled by the largest": with_features(lambda x: x / x.abs().max()),
}
REDUCTIONS = {
    **MEANS,
    **OTHER_REDUCTIONS,
    "hidden sum": lambda loss, n: HiddenSum.apply(loss("none")),
    "mean / its own value": lambda loss, n: loss("mean") / loss("mean").abs().item(),
}


class Loop(NamedTuple):
    model: str
    loss: str
    reduction: str
    mixing: str | None
    compiled: str | None

    @classmethod
    def drawn(cls, seed):
        draw = random.Random(seed)
        return cls(
            list(MODELS)[seed % len(MODELS)],
            draw.choice(list(LOSSES)),
            draw.choice(list(draw.choice([MEANS, MEANS, REDUCTIONS]))),
            draw.choice([None] * 12 + list(MIXING)),
            draw.choice([None] * 27 + ["module", "losses", "mean"]),
        )

    @property
    def is_right(self):
        return MODELS[self.model].is_right and self.reduction in MEANS and not self.mixing and self.compiled != "mean"

    def written(self, *, has_dropout):
        """Return the loop's loss. Dropout makes two runs differ, so an influence is measured without it."""

        def part(name, function):
            return compiled(function) if self.compiled == name else function

        forward = part("module", MODELS[self.model].outputs_and_labels)
        losses = part("losses", lambda out, y: LOSSES[self.loss](out, y, reduction="none"))

        def reduce(out, y):
            def loss(reduction):
                return losses(out, y) if reduction == "none" else LOSSES[self.loss](out, y, reduction=reduction)

            return REDUCTIONS[self.reduction](loss, len(y))

        mean = part("mean", reduce)

        def loss(net, x, y):
            for layer in net.modules():
                if isinstance(layer, nn.Dropout):
                    layer.train(has_dropout)
            return mean(*forward(net, MIXING[self.mixing](x) if self.mixing else x, y))

        return loss


def influence(clipped_sum, loop, seed):
    """Return by how many clipping norms one record moves the sum of a step."""
    draw, net, loss = random.Random(-seed), MODELS[loop.model].build(), loop.written(has_dropout=False)
    x, y = records(draw.choice([7, 33, 200]), seed)
    x[-1, :4] *= draw.choice([1, 30])
    order = torch.arange(len(y)).roll(draw.choice([0, 1]))  # The record is the batch's last or first.
    clip, without = draw.choice([0.1, 1, 3]), (x[:-1], y[:-1])
    return np.linalg.norm(clipped_sum(net, loss, (x[order], y[order]), clip) - clipped_sum(net, loss, without, clip))


@pytest.mark.soak
def test_one_record_moves_the_sum_of_a_drawn_model_by_at_most_the_clipping_norm_unless_the_check_says_so(clipped_sum):
    outcomes = {"right": [], "rejected": [], "reported": [], "harmless here": [], "accused": [], "missed": []}
    for seed in range(times(1, 12) * len(MODELS)):
        loop = Loop.drawn(seed)
        try:
            moved = influence(clipped_sum, loop, seed)
        except TrainerError as error:
            outcomes["accused" if loop.is_right else "rejected"].append((seed, loop, error))
            continue
        if moved <= 1.01 and not loop.is_right:
            outcomes["harmless here"].append((seed, loop, moved))
            continue
        try:
            check_private_loop(
                MODELS[loop.model].build, records(40, seed), fit=fit_with(loop.written(has_dropout=True))
            )
        except (AssertionError, TrainerError) as error:
            outcomes["accused" if loop.is_right else "reported"].append((seed, loop, error))
        else:
            outcomes["right" if moved <= 1.01 else "missed"].append((seed, loop, moved))

    print({outcome: len(loops) for outcome, loops in outcomes.items()})
    assert (outcomes["accused"], outcomes["missed"]) == ([], [])
    assert min(len(outcomes[outcome]) for outcome in ("right", "rejected", "reported")) >= 1


@pytest.mark.parametrize(
    ("name", "said", "advised"),
    [
        ("packed", r"rows of the layer recurrent.* \(RNNLinear\) are reordered", "`enforce_sorted=True`"),
        ("packed, with a frozen head", "rows of the layer codes .* are reordered", "Sort the whole batch"),
        ("attention with the sequence first", r"qlinear .* shape \[6, 40, 4\] in a batch of 40", "`batch_first=True`"),
        ("attention across records", "reordered or mixed", "`batch_first=True`"),
        ("shared positions", r"layer positions .* shape \[1, 6, 4\]", "`position_ids="),
        ("shared classes", r"layer encoder .* shape \[2, 4\]", "Repeat a shared input"),
        ("backbone in training mode", "normalises by the batch", "Call `eval()`"),
    ],
)
def test_a_model_that_does_not_keep_records_apart_is_rejected_with_its_remedy(clipped_sum, name, said, advised):
    with pytest.raises(TrainerError, match=said) as caught:
        clipped_sum(MODELS[name].build(), plain_with(MODELS[name]))
    assert advised in caught.value.remedy


def test_rows_are_checked_once_in_a_round_or_until_small_batches_had_sixteen_records(clipped_sum, monkeypatch):
    model = MODELS["packed"]
    order = longest_first(DATA[0]).numpy()
    in_order, swapped = order[[0, -1]], order[[-1, 0]]

    def train(*samples):
        left = iter(samples)
        monkeypatch.setattr(dp_sgd.DPSGD, "poisson_sample", lambda self, records: next(left))
        clipped_sum(model.build(), plain, epochs=len(samples))

    with pytest.raises(TrainerError, match="reordered"):
        train(*[in_order] * 7, swapped)
    train(*[in_order] * 8, swapped)


def test_layers_behind_zero_weights_are_checked_once_these_have_changed(clipped_sum):
    net = MODELS["packed"].build()
    nn.init.zeros_(net.head.weight)

    with pytest.raises(TrainerError, match="reordered"):
        clipped_sum(net, plain, epochs=2)


def test_compiled_parts_are_checked_in_every_round_and_a_compiled_mean_is_rejected(clipped_sum, caplog):
    def reversing(net, x):
        return net.head(net.first(x[:, :4]).tanh().square().flip(0))

    forward = compiled(reversing)
    for count in (30, 31):
        with pytest.raises(TrainerError, match="reordered"):
            clipped_sum(Layers(), lambda net, x, y: plain(lambda x: forward(net, x), x, y), records(count))
    outside = compiled(nn.Sequential(nn.BatchNorm1d(10).requires_grad_(False), nn.Tanh()))
    with pytest.raises(TrainerError, match="normalises by the batch"):
        clipped_sum(Layers(), lambda net, x, y: plain(net, outside(x), y))
    weighted = compiled(lambda out, y: functional.cross_entropy(out, y, CLASS_WEIGHTS))
    with pytest.raises(TrainerError, match=r"within `torch.compile`"):
        clipped_sum(Layers(), lambda net, x, y: weighted(net(x), y))
    assert "cannot check that" not in caplog.text


def test_batch_norm_may_standardise_a_weight(clipped_sum):
    kernel = torch.randn(10, 10)

    def loss(net, x, y):
        return plain(net, x @ functional.batch_norm(kernel[None], None, None, training=True)[0], y)

    assert clipped_sum(Layers(), loss).any()


@pytest.mark.parametrize("hidden", ["first", "head"])
def test_a_checkpoint_that_hides_layers_from_the_check_gets_a_warning(clipped_sum, caplog, hidden):
    def loss(net, x, y):
        x = x[:, :4].clone().requires_grad_()
        for name in ("first", "head"):
            x = checkpoint(getattr(net, name), x, use_reentrant=True) if name == hidden else getattr(net, name)(x)
        return functional.cross_entropy(x, y)

    assert clipped_sum(Layers(), loss).any()
    assert caplog.text.count("cannot check that your module keeps the records of a batch apart") == 1


class Around(nn.Module):
    """A layer with four outputs, which is called in a given way."""

    def __init__(self, layer, call):
        super().__init__()
        self.layer, self.call, self.head = layer, call, nn.Linear(4, 2)

    def forward(self, x):
        return self.head(self.call(self.layer, x))


class Scaled(nn.Module):
    def __init__(self):
        super().__init__()
        self.scale = nn.Parameter(torch.ones(4))

    def forward(self, x, dropout=0.5):
        return functional.dropout(x, dropout) * self.scale


def last_step(layer, x):
    return layer(x[:, None, :4])[0][:, -1]


@pytest.mark.parametrize(
    ("layer", "call"),
    [
        (nn.RNN(4, 4, batch_first=True), last_step),
        (nn.EmbeddingBag(CODES, 4), lambda layer, x: layer(codes_of(x))),
        (nn.Linear(10, 4), lambda layer, x: layer(input=x)),
        (Scaled(), lambda layer, x: layer(x[:, :4])),
        (Scaled(), lambda layer, x: layer(x[:, :4], 0.0)),
    ],
    ids=["RNN", "EmbeddingBag", "keyword", "random", "number"],
)
def test_a_layer_in_which_opacus_fails_is_named(clipped_sum, layer, call):
    with pytest.raises(TrainerError, match=rf"gradient in the layer layer \({type(layer).__name__}\)"):
        clipped_sum(Around(layer, call), plain)


def test_an_own_layer_with_a_buffer_is_rejected_before_joining(tmp_path):
    net = Around(Scaled(), None)
    net.layer.register_buffer("offset", torch.ones(4))

    with pytest.raises(ModelError, match="both weights and the buffer offset"):
        OwnTask(tmp_path, net, purpose="care", privacy={"noise": 1}).trainer(DATA, model=net, fit=print)


def adversarial(net, x, y):
    x = x.clone().requires_grad_()
    (slope,) = torch.autograd.grad(plain(net.eval(), x, y), x)
    return plain(net.train(), x.detach() + 0.1 * slope.sign(), y)


class Augmented(Dataset):
    """The number of random numbers that a record needs depends on the record."""

    def __len__(self):
        return len(DATA[1])

    def __getitem__(self, row):
        x, y = DATA[0][row], DATA[1][row]
        return x + sum(random.random() for _ in range(int(x[4]))), y


def sorted_with_noise(net, x, y):
    order = longest_first(x)
    steps = functional.dropout(x[order] + torch.randn_like(x), 0.2)[:, None, None]
    return plain(net, functional.scaled_dot_product_attention(steps, steps, steps, dropout_p=0.3)[:, 0, 0], y[order])


@pytest.mark.parametrize(
    ("net", "loss", "data"),
    [
        (Around(DPRNN(4, 4, batch_first=True), last_step), plain, DATA),
        (Layers(), adversarial, DATA),
        (Layers(), lambda net, x, y: plain(net, x, y) + plain(net, -x, y), DATA),
        (Layers(), sorted_with_noise, DATA),
        (Layers(), plain, Augmented()),
        (Layers(), plain, records(5)),
    ],
    ids=["DPRNN", "adversarial", "two views", "sorted, with noise", "augmented", "five records"],
)
def test_loops_that_follow_the_errors_advice_or_draw_random_numbers_pass_the_check(net, loss, data):
    said = check_private_loop(net, data, fit=fit_with(loss))

    assert said.startswith("Replacing or removing one record changed no other record's gradient")
    assert "cannot see" in said


def test_the_check_says_so_if_random_numbers_hide_what_a_removal_does():
    def loss(net, x, y):
        return plain(net, x + torch.tensor(np.random.normal(size=x.shape)).float(), y)

    assert "Removing one shifts the loop's random numbers" in check_private_loop(Layers, DATA, fit=fit_with(loss))


@pytest.mark.parametrize(
    "noise",
    [
        lambda x: torch.randn_like(x[:, :2]).sum(1, keepdim=True),
        lambda x: torch.distributions.Normal(x, 1).rsample((3,)).mean(0),
        lambda x: torch.empty_like(x).bernoulli_(x.sigmoid()),
        lambda x: torch.normal(x, 0.1) + torch.bernoulli(x.sigmoid()) + torch.empty_like(x).uniform_(-1, 1),
        lambda x: torch.randn(x.shape[::-1]).T,
    ],
    ids=["two latent numbers", "several samples", "own probabilities", "parameters", "batch last"],
)
def test_the_check_accuses_no_loop_for_its_noise_and_still_finds_mixing(noise):
    check_private_loop(Layers, DATA, fit=fit_with(lambda net, x, y: plain(net, x + noise(x), y)))

    with pytest.raises(AssertionError, match="changed the gradient"):
        check_private_loop(Layers, DATA, fit=fit_with(lambda net, x, y: plain(net, x - x.mean(0) + noise(x), y)))


def two_orders(net, x, y):
    order = longest_first(x)
    return functional.cross_entropy(net.first(x[:, :4]), y) + functional.cross_entropy(net.head(x[order, :8]), y[order])


def reordered_in_a_checkpoint(net, x, y):
    def reordering(x):
        order = x[:, 0].argsort()
        return net.head(net.first(x[order])[order.argsort()])

    return functional.cross_entropy(checkpoint(reordering, x[:, :4].clone().requires_grad_(), use_reentrant=True), y)


def counting_padding(net, x, y):
    return plain(net, x + codes_of(x)[:, : lengths_of(x).max()].float().mean(1, keepdim=True), y)


def only_later(net, job):
    optimizer, batches = job.private(net, torch.optim.SGD(net.parameters(), 0.1), job.data)
    for step, (x, y) in enumerate(batches):
        (plain(net, x, y).sqrt() if step else plain(net, x, y)).backward()
        optimizer.step()


def rate_from_the_loss(net, job):
    optimizer, batches = job.private(net, torch.optim.SGD(net.parameters(), 0.1), job.data)
    for x, y in batches:
        (loss := plain(net, x, y)).backward()
        optimizer.param_groups[0]["lr"] = loss.item()
        optimizer.step()


@pytest.mark.parametrize(
    "fit",
    [
        *(fit_with(lambda net, x, y, mix=mix: plain(net, mix(x), y)) for mix in MIXING.values()),
        fit_with(lambda net, x, y: (each(net(x), y) * (len(y) / y.bincount())[y]).mean()),
        fit_with(lambda net, x, y: plain(net, x, y) / x[:, 0].abs().mean()),
        fit_with(lambda net, x, y: HiddenSum.apply(each(net(x), y))),
        fit_with(lambda net, x, y: (net(x)[:, 1] + 3 * x[:, 0]).mean().abs()),
        *map(fit_with, (two_orders, reordered_in_a_checkpoint, counting_padding)),
        only_later,
        rate_from_the_loss,
    ],
    ids=[
        *MIXING,
        "class weights",
        "mean weight",
        "hidden sum",
        "absolute",
        "orders",
        "checkpoint",
        "padding",
        "later",
        "rate",
    ],
)
def test_the_check_finds_what_a_task_accepts(tmp_path, fit):
    OwnTask(tmp_path, Layers(), purpose="care", privacy={"noise": 1}).update(DATA, model=Layers, fit=fit)

    with pytest.raises(AssertionError, match=r"one of \d+ records changed the gradient of \d+ of the others"):
        check_private_loop(Layers, DATA, fit=fit)


@pytest.mark.parametrize(
    ("loss", "said"),
    [
        (lambda net, x, y: plain(net, x + np.random.default_rng().normal(), y), "same records and seeds"),
        (lambda net, x, y: plain(net, DATA[0][:1].expand(len(y), -1), 0 * y), "changed no gradient"),
    ],
)
def test_the_check_passes_no_loop_that_it_cannot_measure(loss, said):
    with pytest.raises(AssertionError, match=f"cannot be measured, .*{said}"):
        check_private_loop(Layers, DATA, fit=fit_with(loss))


def test_the_check_rejects_what_a_task_rejects():
    with pytest.raises(TrainerError, match="normalises by the batch"):
        check_private_loop(Layers, DATA, fit=fit_with(lambda net, x, y: plain(net, backbone(x, is_training=True), y)))
    with pytest.raises(ModelError, match="running statistic"):
        check_private_loop(nn.BatchNorm1d(10), DATA, fit=fit_with(plain))
    with pytest.raises(ModelError, match=r"needs a `torch.nn.Module`"):
        check_private_loop([np.ones(2)], DATA, fit=fit_with(plain))
    with pytest.raises(DataError, match="needs 5 records or more, and has counted 4"):
        check_private_loop(Layers, records(4), fit=fit_with(plain))


def test_the_check_leaves_the_model_its_optimizer_and_the_random_numbers_as_they_were(tmp_path, caplog, monkeypatch):
    net, sizes = Layers().eval(), set()
    optimizer = torch.optim.Adam(net.parameters(), 0.1)
    schedule = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)
    monkeypatch.setattr(private_round, "GRADIENT_BYTES", 5 * sum(weight.nbytes for weight in net.parameters()))

    def fit(net, job):
        private, batches = job.private(net, optimizer, job.data)
        for x, y in batches:
            sizes.add(len(y))
            (plain(net, x, y) + job.config["penalty"] * net.head.weight.square().sum()).backward()
            private.step()
            schedule.step()

    def state():
        return repr([net.state_dict(), net.training, optimizer.state_dict(), schedule.state_dict()])

    before, numbers = state(), torch.get_rng_state()
    check_private_loop(net, DATA, fit=fit, config={"penalty": 1})

    assert (state(), max(sizes), net.head.weight.grad) == (before, 5, None)
    assert torch.get_rng_state().equal(numbers)
    assert caplog.text.count("belongs to no record") == 1
    task = OwnTask(tmp_path, net, purpose="care", privacy={"noise": 1}, config={"penalty": 1})
    assert task.update(DATA, model=net, fit=fit).delta.flat().all()
