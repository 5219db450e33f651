"""Whatever loop `job.private` accepts, one record moves the sum of a step by at most one clipping norm."""

import copy
import io
import random
import threading
from contextlib import nullcontext
from typing import NamedTuple

import numpy as np
import pytest
import torch
from opacus.layers import DPLSTM
from own_tasks import OwnTask
from soaking import times
from torch import nn
from torch.nn import functional
from torch.utils.checkpoint import checkpoint
from torch.utils.data import DataLoader, TensorDataset, WeightedRandomSampler

from fabric_fl.learning import TrainingError
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.privacy import dp_sgd
from fabric_fl.learning.torch import private_round

X = torch.randn(30, 4, generator=torch.Generator().manual_seed(0))
Y = (X[:, 0] > 0).long()
CLASS_WEIGHTS = torch.tensor([1.0, 9.0])


@pytest.fixture(autouse=True)
def _without_noise(monkeypatch):
    monkeypatch.setattr(dp_sgd, "normal", lambda count, random: np.zeros(count))


def network(activation=None):
    torch.manual_seed(0)
    return nn.Sequential(nn.Linear(4, 8), activation or nn.ReLU(), nn.Linear(8, 2))


def plain(net, optimizer, x, y):
    functional.cross_entropy(net(x), y).backward()
    optimizer.step()


def with_loss(loss):
    def step(net, optimizer, x, y):
        loss(net(x), y).backward()
        optimizer.step()

    return step


@pytest.fixture
def clipped_sum(tmp_path):
    """Return a function that trains for a round, and returns the sum of the clipped gradients in clipping norms."""

    def train(step, net=None, data=(X, Y), clip=1, batches=1):
        net, sums = net or network(), []

        def fit(net, job):
            weights = [weight for weight in net.parameters() if weight.requires_grad]
            optimizer, drawn = job.private(net, torch.optim.SGD(weights, 0.1), job.data)
            for x, y in drawn:
                step(net, optimizer, x, y)
            sums.append(torch.cat([weight.grad.flatten() for weight in weights]).double() * job.examples / clip)

        privacy = {"noise": 1, "clip": f"{clip:f}", "batches": batches}
        task = OwnTask(tmp_path, net, purpose="care", privacy=privacy, training={"epochs": 1})
        task.site.metrics.note_update(1)  # Without noise, a step may change nothing.
        task.update(data, model=copy.deepcopy(net), fit=fit)
        return sums[0].numpy()

    return train


def one_hot(y):
    return functional.one_hot(y, 2).float()


def by_hand(each):
    """Give a function for the losses of the records PyTorch's argument `reduction`."""
    return lambda out, y, reduction: {"none": lambda all_: all_, "mean": torch.mean, "sum": torch.sum}[reduction](
        each(out, y)
    )


LOSSES = {
    "cross-entropy": functional.cross_entropy,
    "smoothed": lambda out, y, **how: functional.cross_entropy(out, y, label_smoothing=0.1, **how),
    "soft labels": lambda out, y, **how: functional.cross_entropy(out, 0.1 + 0.8 * one_hot(y), CLASS_WEIGHTS, **how),
    "binary": lambda out, y, **how: functional.binary_cross_entropy_with_logits(out, one_hot(y), **how),
    "probabilities": lambda out, y, **how: functional.binary_cross_entropy(out.float().sigmoid(), one_hot(y), **how),
    "squares": lambda out, y, **how: functional.mse_loss(out.float(), one_hot(y), **how),
    "absolute": lambda out, y, **how: functional.l1_loss(out, one_hot(y), **how),
    "huber": lambda out, y, **how: functional.huber_loss(out.float(), one_hot(y), **how),
    "margin": lambda out, y, **how: functional.multi_margin_loss(out.float(), y, **how),
    "poisson": lambda out, y, **how: functional.poisson_nll_loss(out, one_hot(y), **how),
    "own likelihood": by_hand(lambda out, y: out.logsumexp(1) - out[range(len(y)), y]),
    "own focal": by_hand(lambda out, y: -((1 - out.softmax(1)) ** 2 * out.log_softmax(1) * one_hot(y)).sum(1)),
    "own weighted": by_hand(lambda out, y: CLASS_WEIGHTS[y] * (out[:, 0] - y) ** 2),
}
MEANS = {
    "mean": lambda loss, n: loss("mean"),
    "mean of all": lambda loss, n: loss("none").mean(),
    "mean of the first axis": lambda loss, n: loss("none").mean(0).sum(),
    "mean of the records' sums": lambda loss, n: loss("none").reshape(n, -1).sum(1).mean(),
    "sum / n": lambda loss, n: loss("sum") / n,
    "sum / a tensor": lambda loss, n: loss("sum") / torch.ones(n).sum(),
    "sum / 2n": lambda loss, n: 1 / (2 * n) * loss("sum"),
    "sum of shares": lambda loss, n: (loss("none") / n).sum(),
    "dot product": lambda loss, n: loss("none").reshape(n, -1).sum(1).float() @ torch.full((n,), 1 / n),
    "squared norm / n": lambda loss, n: (loss("none") + 1).norm() ** 2 / n,
    "two means": lambda loss, n: torch.stack([loss("mean"), 0.3 * loss("none").square().mean()]).mean(),
}
OTHER_REDUCTIONS = {
    "sum": lambda loss, n: loss("sum"),
    "sum of all": lambda loss, n: loss("none").sum(),
    "sum of the records' means": lambda loss, n: loss("none").reshape(n, -1).mean(1).sum(),
    "sum / batch size": lambda loss, n: loss("sum") / 32,
    "sum / (n - 1)": lambda loss, n: loss("sum") / (n - 1),
    "mean * n": lambda loss, n: loss("mean") * n,
    "mean / n": lambda loss, n: loss("mean") / n,
    "mean + sum": lambda loss, n: loss("mean") + 0.1 * loss("sum"),
    "root of the mean": lambda loss, n: loss("none").square().mean().sqrt(),
    "norm / n": lambda loss, n: loss("none").norm() / n,
    "mean of the worst": lambda loss, n: loss("none").flatten().topk(n // 2).values.mean(),
}
FACTORS = {"none": 1, "half": 0.5, "a hundredfold": 100}


class Loop(NamedTuple):
    loss: str
    reduction: str
    scaling: str
    precision: str

    @classmethod
    def drawn(cls, draw):
        return cls(
            draw.choice(list(LOSSES)),
            draw.choice([*MEANS, *OTHER_REDUCTIONS]),
            draw.choice([*FACTORS, *FACTORS, "GradScaler", "by hand"]),
            draw.choice(["float32"] * 9 + ["bfloat16", "float16", "the whole step"]),
        )

    @property
    def is_plain(self):
        return self.reduction in MEANS and self.scaling in FACTORS and self.precision == "float32"

    def __call__(self, net, optimizer, x, y):
        with torch.autocast("cpu", enabled=self.precision == "the whole step"):
            is_narrow = self.precision.endswith("16")
            with torch.autocast("cpu", getattr(torch, self.precision)) if is_narrow else nullcontext():
                out, reduce = net(x), (MEANS | OTHER_REDUCTIONS)[self.reduction]
                loss = reduce(lambda reduction: LOSSES[self.loss](out, y, reduction=reduction), len(y))
            scaler = torch.amp.GradScaler("cpu", enabled=self.scaling == "GradScaler")
            scaler.scale(loss * FACTORS.get(self.scaling, 1024)).backward()
            for weight in net.parameters() if self.scaling == "by hand" else ():
                weight.grad /= 1024
            scaler.step(optimizer)


def influence(clipped_sum, loop, draw):
    """Return by how many clipping norms the last of some similar records moves the sum; None if the loop is rejected.

    A rescaled gradient shows only below the clipping norm, so that norm is set a little above the others' gradients.
    """
    count, generator = draw.choice([7, 33, 64, 65, 257, 2054]), torch.Generator().manual_seed(draw.getrandbits(32))
    x, y = 1 + draw.choice([0, 0.2]) * torch.randn(count, 4, generator=generator), torch.zeros(count).long()
    x[-1], y[-1] = draw.choice([(1, 0), (30, 0), (30, 1), (-30, 1)])
    without = x[:-1], y[:-1]
    try:
        usual = np.linalg.norm(clipped_sum(loop, data=without, clip=10_000)) * 10_000 / (count - 1)
        clip = min(max(round(usual * draw.choice([0.5, 1.05, 1.5]), 4), 0.0001), 10_000)
        return np.linalg.norm(clipped_sum(loop, data=(x, y), clip=clip) - clipped_sum(loop, data=without, clip=clip))
    except TrainerError:
        if loop.is_plain:
            raise
        return None


@pytest.mark.soak
def test_one_record_moves_the_sum_of_any_accepted_loop_by_at_most_the_clipping_norm(clipped_sum):
    moved = {}
    for seed in range(times(120, 5000)):
        draw = random.Random(seed)
        loop = Loop.drawn(draw)
        if (length := influence(clipped_sum, loop, draw)) is not None:
            moved[seed, loop] = length

    assert {case: length for case, length in moved.items() if not length <= 1.01} == {}
    assert sum(length > 0.99 for length in moved.values()) > len(moved) / 3 > 5


def test_each_loss_is_accepted_with_each_way_to_write_its_mean(clipped_sum):
    for loss in LOSSES:
        for reduction in MEANS:
            assert clipped_sum(Loop(loss, reduction, "none", "float32")).any()


def scaled_and_clipped(net, optimizer, x, y):
    scaler = torch.amp.GradScaler("cpu")
    scaler.scale(functional.cross_entropy(net(x), y)).backward()
    scaler.unscale_(optimizer)
    nn.utils.clip_grad_norm_(net.parameters(), 0.01)
    scaler.step(optimizer)


def in_another_thread(net, optimizer, x, y):
    loss, errors = functional.cross_entropy(net(x), y, reduction="sum"), []

    def backward():
        try:
            loss.backward()
        except TrainerError as error:
            errors.append(error)

    (thread := threading.Thread(target=backward)).start()
    thread.join()
    raise errors[0]


def cox(out, _y):
    return (out[:, 0].logcumsumexp(0) - out[:, 0]).mean()


def dice(out, y):
    return 1 - 2 * (out[:, 0].sigmoid() * y).sum() / (out[:, 0].sigmoid().sum() + y.sum())


def ranking(out, y):
    return (1 - (out[:, :1] - out[:, 0]) * (y[:, None] - y)).relu().mean()


def step_under_autocast(net, optimizer, x, y):
    functional.cross_entropy(net(x), y).backward()
    with torch.autocast("cpu"):
        optimizer.step()


@pytest.mark.parametrize(
    ("step", "said"),
    [
        (Loop("cross-entropy", "sum", "none", "float32"), "a sum that is not divided by the size of its batch"),
        (Loop("own focal", "mean + sum", "none", "float32"), "or a term of it, is a sum"),
        (with_loss(lambda out, y: (out[:, 0].square() * y).sum() / y.sum()), "a sum that is not divided"),
        (with_loss(dice), "a sum that is not divided"),
        (lambda net, _, x, y: net(x).backward(one_hot(y)), "a sum that is not divided"),
        (lambda net, _, x, y: torch.autograd.grad(net(x).sum(), [*net.parameters()]), "a sum that is not divided"),
        (lambda net, _, x, y: torch.autograd.backward([net(x).sum()]), "a sum that is not divided|an older PyTorch"),
        (Loop("squares", "mean * n", "none", "float32"), "mean loss is multiplied or divided by the size"),
        (Loop("squares", "mean / n", "none", "float32"), "mean loss is multiplied or divided by the size"),
        (Loop("squares", "root of the mean", "none", "float32"), "mixes the records of a batch"),
        (with_loss(cox), "mixes the records of a batch"),
        (with_loss(lambda out, y: (out[:, :1] - y).square().mean()), "each pair of records"),
        (with_loss(ranking), "each pair of records"),
        (with_loss(lambda out, y: (torch.cdist(out, out, 1) * (y[:, None] == y)).mean()), "each pair of records"),
        (with_loss(lambda out, y: functional.cross_entropy(out @ out.T, torch.arange(len(y)))), "mixes the records"),
        (Loop("cross-entropy", "mean", "none", "bfloat16"), "computed in bfloat16"),
        (Loop("cross-entropy", "mean", "GradScaler", "float16"), "computed in float16"),
        (Loop("cross-entropy", "mean", "none", "the whole step"), "computed in bfloat16"),
        (step_under_autocast, "computed in bfloat16"),
        (scaled_and_clipped, "uses a GradScaler"),
        (Loop("cross-entropy", "mean", "by hand", "float32"), "scales its loss by 1024"),
        (in_another_thread, "in another thread"),
    ],
)
def test_a_rejected_loop_is_told_the_cause(clipped_sum, step, said):
    with pytest.raises(TrainerError, match=said):
        clipped_sum(step)


@pytest.fixture
def in_samples(clipped_sum, monkeypatch):
    """Return a function that trains with a loss, on samples of the given sizes."""

    def train(loss, *sizes):
        left = iter(sizes)
        monkeypatch.setattr(dp_sgd.DPSGD, "poisson_sample", lambda self, records: np.arange(next(left)))
        return clipped_sum(with_loss(loss), batches=len(sizes))

    return train


def test_a_constant_that_equals_the_size_of_one_sample_decides_nothing(in_samples):
    assert in_samples(lambda out, y: functional.cross_entropy(out, y) / 4, 4, 1, 0, 5).any()
    assert in_samples(lambda out, y: (out[:, :1] - torch.arange(4)).square().mean(), 4, 1, 0, 5).any()
    with pytest.raises(TrainerError, match="a sum that is not divided"):
        in_samples(lambda out, y: functional.cross_entropy(out, y, reduction="sum") / 4, 4, 1, 0, 5)


@pytest.mark.parametrize("reduce", MEANS.values(), ids=MEANS)
def test_a_mean_is_accepted_in_samples_whose_sizes_divide_its_constants(in_samples, reduce):
    def loss(out, y):
        halves = by_hand(lambda out, y: 0.5 * (out - one_hot(y)) ** 2)
        return reduce(lambda reduction: halves(out, y, reduction), len(y)) / 4

    assert in_samples(loss, 2, 4).any()


@pytest.mark.parametrize(
    "loss",
    [
        lambda out, y: each(out, y).mean() * (len(y) / len(Y)),
        lambda out, y: each(out, y).sum() / len(y) * len(y),
        lambda out, y: each(out, y).mean() + each(out, y).sum() / 24,
    ],
    ids=["share of all records", "undone", "multiple of all sizes"],
)
def test_a_loss_that_grows_with_its_sample_is_rejected(in_samples, loss):
    with pytest.raises(TrainerError, match="grows with the size of its batch"):
        in_samples(loss, 6, 1, 8)


class OwnMean(torch.autograd.Function):
    @staticmethod
    def forward(context, losses):
        context.count = len(losses)
        return losses.mean()

    @staticmethod
    def backward(context, gradient):
        return gradient.expand(context.count) / context.count


def each(out, y):
    return functional.cross_entropy(out, y, reduction="none")


def assigning(net, optimizer, x, y):
    weights = list(net.parameters())
    for weight, slope in zip(weights, torch.autograd.grad(each(net(x), y).mean(), weights), strict=True):
        weight.grad = slope
    optimizer.step()


def with_gradient(net, optimizer, x, y):
    each(net(x), y).backward(torch.full((len(y),), 1 / len(y)))
    optimizer.step()


def logging_and_saving(net, optimizer, x, y):
    out = net(x)
    functional.cross_entropy(out, y, CLASS_WEIGHTS).item()
    torch.save(net, io.BytesIO())
    (each(out, y).mean() + 0 * out.sum()).backward()
    optimizer.step()


def checkpointed(**how):
    return lambda net, *others: plain(lambda x: checkpoint(net, x.clone().requires_grad_(), **how), *others)


@pytest.mark.parametrize(
    "step",
    [
        with_loss(lambda out, y: sum(each(*record) for record in zip(out, y, strict=True)) / len(y)),
        with_loss(lambda out, y: functional.kl_div(out.log_softmax(1), one_hot(y), reduction="batchmean")),
        with_loss(lambda out, y: OwnMean.apply(each(out, y))),
        with_loss(lambda out, y: -out.log_softmax(1)[:, y].diag().mean()),
        assigning,
        with_gradient,
        logging_and_saving,
        checkpointed(use_reentrant=True),
        lambda net, *others: plain(torch.compile(net, backend="aot_eager"), *others),
    ],
    ids=["python", "batchmean", "function", "diagonal", "assigned", "gradient", "logged", "checkpoint", "compiled"],
)
def test_other_ways_to_write_the_loop_take_the_same_step(clipped_sum, step):
    assert clipped_sum(step) == pytest.approx(clipped_sum(plain), abs=1e-5)


def test_a_checkpoint_that_opacus_cannot_follow_is_named(clipped_sum):
    with pytest.raises(TrainerError) as caught:
        clipped_sum(checkpointed(use_reentrant=False))
    assert "Turn off activation checkpoints" in caught.value.remedy


class Residual(nn.Module):
    """Layers whose outputs are changed in place. One output is a view, one layer is used twice, and one is our own."""

    def __init__(self, *, in_place):
        super().__init__()
        torch.manual_seed(0)
        self.in_place, self.first, self.norm = in_place, nn.Conv1d(1, 4, 1), nn.GroupNorm(2, 4)
        self.twice, self.activation, self.own = nn.Linear(4, 4), nn.ReLU(in_place), nn.PReLU()
        self.recurrent, self.last = DPLSTM(4, 3, batch_first=True), nn.Linear(3, 2)

    def forward(self, x):
        x = self.activation(self.first(x[:, None]))
        out = self.norm(x)
        out = out.add_(x) if self.in_place else out + x
        out = self.own(self.twice(functional.silu(self.twice(out), self.in_place)))
        return self.last(self.recurrent(self.activation(out))[0][:, -1])


def one_by_one(net, rows, clip):
    total = 0
    for row in rows:
        slopes = torch.autograd.grad(each(net(X[[row]]), Y[[row]]).sum(), list(net.parameters()))
        gradient = torch.cat([slope.flatten() for slope in slopes])
        total += gradient / max(clip, gradient.norm())
    return total.numpy()


def test_layers_may_be_followed_by_changes_in_place(clipped_sum):
    expected = one_by_one(Residual(in_place=False), range(30), 0.7)

    assert clipped_sum(plain, Residual(in_place=True), clip=0.7) == pytest.approx(expected, abs=1e-4)


class Attending(nn.Module):
    """The first layer's output reaches the loss through attention, which has no second derivative."""

    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.first, self.last = nn.Linear(4, 16), nn.Linear(16, 2)

    def forward(self, x):
        tokens = self.first(x).view(-1, 1, 2, 8)
        attended = functional.scaled_dot_product_attention(tokens, tokens, tokens).flatten(1)
        return self.last(attended) + attended[:, :2]


def test_a_loss_that_mixes_records_is_also_found_after_fused_attention(clipped_sum):
    assert clipped_sum(plain, Attending()) == pytest.approx(one_by_one(Attending(), range(30), 1), abs=1e-4)
    with pytest.raises(TrainerError, match="mixes the records"):
        clipped_sum(with_loss(cox), Attending())


class Narrow(nn.Module):
    def __init__(self, width):
        super().__init__()
        self.layer = nn.Linear(width, width).bfloat16().requires_grad_(False)

    def forward(self, x):
        return self.layer(x.bfloat16()).float()


def test_a_frozen_layer_may_have_16_bits_only_if_no_gradient_passes_it(clipped_sum):
    assert clipped_sum(plain, nn.Sequential(Narrow(4), network())).any()
    with pytest.raises(TrainerError, match="computed in bfloat16"):
        clipped_sum(plain, network(Narrow(8)))


def test_a_record_with_a_missing_value_counts_as_zero_unless_all_have_one(clipped_sum, caplog):
    x = X.clone()
    x[0, 0] = torch.nan

    assert clipped_sum(plain, data=(x, Y)) == pytest.approx(one_by_one(network(), range(1, 30), 1), abs=1e-5)
    assert "1 of this round's 30 gradients hold NaN" in caplog.text
    with pytest.raises(TrainingError, match="every gradient"):
        clipped_sum(plain, data=(x * torch.nan, Y))


@pytest.mark.parametrize("reduction", MEANS)
def test_a_missing_value_never_removes_other_records_from_the_sum(clipped_sum, reduction):
    loop, x = Loop("own weighted", reduction, "none", "float32"), X.clone()
    x[0, 0] = torch.nan

    if reduction == "squared norm / n":
        with pytest.raises(TrainerError, match="passes one record's NaN"):
            clipped_sum(loop, data=(x, Y))
    else:
        assert clipped_sum(loop, data=(x, Y)) == pytest.approx(clipped_sum(loop, data=(X[1:], Y[1:])), abs=1e-4)


def test_the_memory_for_gradients_also_limits_batches_below_the_tasks_size(clipped_sum, monkeypatch):
    whole, sizes = clipped_sum(plain), []
    monkeypatch.setattr(private_round, "GRADIENT_BYTES", 4 * sum(weight.nbytes for weight in network().parameters()))

    divided = clipped_sum(lambda net, optimizer, x, y: sizes.append(len(y)) or plain(net, optimizer, x, y))

    assert (max(sizes), divided) == (4, pytest.approx(whole, abs=1e-5))


def test_a_sampler_that_favours_records_gets_a_warning(clipped_sum, caplog):
    records = TensorDataset(X, Y)
    clipped_sum(plain, data=DataLoader(records, 8, shuffle=True))
    assert not caplog.text

    clipped_sum(plain, data=DataLoader(records, 8, sampler=WeightedRandomSampler(CLASS_WEIGHTS[Y], 30)))
    assert "your loader's sampler has no effect" in caplog.text
