"""`job.private`: DP-SGD in a user's PyTorch loop, beside a calculation by hand and Opacus's accountant."""

import copy
import runpy
from functools import partial

import numpy as np
import pytest
import torch
from expected_warnings import require_expected_warnings
from network_in_memory import temporary_network
from opacus import PrivacyEngine
from opacus.accountants import RDPAccountant
from own_tasks import EXAMPLES, OwnTask
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

import fabric_fl as fl
from fabric_fl.learning import ModelError
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.privacy import dp_sgd
from fabric_fl.learning.torch import private_round
from fabric_fl.tasks.taskfile import TaskFileError

X = torch.randn(30, 4, generator=torch.Generator().manual_seed(0))
Y = (X[:, 0] > 0).long()
NAMES = ["North", "South", "East"]


def network():
    torch.manual_seed(0)
    return nn.Sequential(nn.Linear(4, 3), nn.Tanh(), nn.Linear(3, 2))


def private_task(folder, net=None, epochs=2, patterns=None, **privacy):
    privacy = {"noise": 1, "clip": 0.5} | privacy
    return OwnTask(folder, net or network(), patterns, purpose="care", privacy=privacy, training={"epochs": epochs})


def loss_of(net, batch):
    x, y = batch.values() if isinstance(batch, dict) else batch
    return nn.functional.cross_entropy(net(x), y)


def start(net, job, kind=torch.optim.SGD):
    return job.private(net, kind(net.parameters(), 0.5), job.data)


def run(net, optimizer, batches):
    for batch in batches:
        optimizer.zero_grad()
        loss_of(net, batch).backward()
        optimizer.step()


def fit(net, job):
    run(net, *start(net, job))


def by_hand(samples, expected_size):
    """Return the update of SGD steps on each record's clipped gradient, with noise that is 1 everywhere."""
    net = network()
    for rows in samples:
        total = torch.full((23,), 0.5)
        for row in rows:
            slopes = torch.autograd.grad(loss_of(net, (X[[row]], Y[[row]])), list(net.parameters()))
            gradient = torch.cat([slope.ravel() for slope in slopes])
            total += gradient * min(1, 0.5 / gradient.norm())
        weights = nn.utils.parameters_to_vector(net.parameters()) - 0.5 * total / expected_size
        nn.utils.vector_to_parameters(weights.detach(), net.parameters())
    first, last = (nn.utils.parameters_to_vector(each.parameters()) for each in (network(), net))
    return (first - last).detach().numpy()


@pytest.fixture
def constant_noise(monkeypatch):
    monkeypatch.setattr(dp_sgd, "normal", lambda count, random: np.ones(count))


FORMS = {
    "pair": (X, Y),
    "numpy": [X.numpy(), Y.numpy()],
    "dict of arrays": {"x": X, "y": Y},
    "data set": TensorDataset(X, Y),
    "dicts": [{"x": x, "y": y} for x, y in zip(X, Y, strict=True)],
    "loader": DataLoader(range(30), 7, shuffle=True, collate_fn=lambda rows: (X[rows], Y[rows])),
}


@pytest.mark.usefixtures("constant_noise")
@pytest.mark.parametrize("data", FORMS.values(), ids=FORMS)
def test_each_step_adds_noise_to_the_sum_of_clipped_gradients(tmp_path, caplog, data):
    for update in private_task(tmp_path).rounds(2, data, model=network, fit=fit):
        assert update.flat() == pytest.approx(by_hand([range(30)] * 2, 30), abs=1e-6)
    assert not caplog.text


@pytest.mark.usefixtures("constant_noise")
@pytest.mark.parametrize("memory", [1 << 28, 5 * 23 * 4], ids=["whole", "divided"])
def test_an_empty_sample_gets_only_noise_and_the_number_of_batches_is_fixed(tmp_path, monkeypatch, memory):
    samples, sizes = [[3], [], range(20), [0, 29]], []
    drawn = iter(samples)
    monkeypatch.setattr(dp_sgd.DPSGD, "poisson_sample", lambda self, records: np.array(next(drawn), int))
    monkeypatch.setattr(private_round, "GRADIENT_BYTES", memory)
    task = OwnTask(
        tmp_path,
        network(),
        purpose="care",
        privacy={"noise": 1, "clip": 0.5, "batches": 2},
        training={"epochs": 2},
    )

    def counting(net, job):
        optimizer, batches = start(net, job)
        sizes.append(len(batches))
        for _ in range(job.epochs):  # A loop over epochs adds no step.
            run(net, optimizer, (sizes.append(len(batch[1])) or batch for batch in batches))

    assert task.update((X, Y), model=network, fit=counting).delta.flat() == pytest.approx(
        by_hand(samples, 15), abs=1e-6
    )
    assert sizes == ([4, 1, 1, 20, 2] if memory == 1 << 28 else [12, 1, 1, 1, 1, 1, 1, 7, 7, 6, 1, 1, 1])


def test_no_seed_decides_the_batches_or_the_noise(tmp_path):
    seen = []

    def noting(net, job):
        torch.manual_seed(0), np.random.seed(0)
        optimizer, batches = start(net, job)
        run(net, optimizer, (seen.append(batch[0].sum().item()) or batch for batch in batches))

    whole, sampled = private_task(tmp_path), private_task(tmp_path, batches=2)

    assert (
        whole.update((X, Y), model=network, fit=noting).delta != whole.update((X, Y), model=network, fit=noting).delta
    )
    seen.clear()
    sampled.rounds(2, (X, Y), model=network, fit=noting)
    assert seen[:4] != seen[4:]


def without_private(net, job):
    run(net, torch.optim.SGD(net.parameters(), 0.1), [job.data])


def original_optimizer(net, job):
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    run(net, optimizer, job.private(net, optimizer, job.data)[1])


def further_step(net, job):
    optimizer, batches = start(net, job)
    run(net, optimizer, batches)
    run(net, optimizer, [job.data])


def step_before(net, job):
    without_private(net, job)
    fit(net, job)


def change_afterwards(net, job):
    fit(net, job)
    net[2].bias.data += Y.float().mean()


def two_backward_passes(net, job):
    optimizer, batches = start(net, job)
    for batch in batches:
        loss_of(net, batch).backward()
        loss_of(net, batch).backward()
        optimizer.step()


def records_twice(net, job):
    optimizer, batches = start(net, job)
    run(net, optimizer, ([torch.cat([part, part]) for part in batch] for batch in batches))


def skipped_batch(net, job):
    for _ in start(net, job)[1]:
        pass


def early_end(net, job):
    optimizer, batches = start(net, job)
    run(net, optimizer, [next(iter(batches))])


def earlier_weights(net, job):
    first = copy.deepcopy(net.state_dict())
    fit(net, job)
    return first


def with_loss(loss):
    def fit(net, job):
        optimizer, batches = start(net, job)
        for x, y in batches:
            loss(net(x), y).backward()
            optimizer.step()

    return fit


def pass_without_backward(net, job):
    optimizer, batches = start(net, job)
    net(X)
    run(net, optimizer, batches)


@pytest.mark.parametrize(
    ("wrong", "said"),
    [
        (without_private, "has not called `job.private`"),
        (original_optimizer, "stepped its original optimizer"),
        (further_step, "more steps than"),
        (step_before, "has changed 0.weight without the noise"),
        (change_afterwards, "has changed 2.bias without the noise"),
        (two_backward_passes, "called `backward` twice"),
        (records_twice, "gradients for 60 records"),
        (with_loss(nn.CrossEntropyLoss(torch.tensor([1.0, 9.0]))), "one record rescales all others"),
        (with_loss(lambda outputs, y: nn.functional.nll_loss(outputs, y, None, None, 1)), "one record rescales"),
        (pass_without_backward, "Opacus has no gradient of 0.weight"),
        (skipped_batch, "without a step"),
        (early_end, "has taken 1 of the 2 steps"),
        (earlier_weights, "has changed 0.weight without the noise"),
        (lambda net, job: start(net, job)[0].step(), "more steps than"),
        (lambda net, job: (fit(net, job), fit(net, job)), "called `job.private` twice"),
        (lambda net, job: fit(copy.deepcopy(net), job), "not a copy"),
        (lambda net, job: job.private(net, torch.optim.SGD(net.parameters()), (X[:9], Y[:9])), "given 9 examples"),
        (lambda net, job: job.private(net, torch.optim.SGD(network().parameters()), job.data), "and no others"),
    ],
)
def test_a_wrong_loop_is_stopped_and_the_corrected_one_trains_the_same_module(tmp_path, wrong, said):
    task, net = private_task(tmp_path), network()

    with pytest.raises(TrainerError, match=said):
        task.update((X, Y), model=net, fit=wrong)

    assert task.update((X, Y), model=net, fit=fit).delta.flat().all()


def test_class_weights_work_with_the_plain_mean_of_the_records(tmp_path):
    weighted = nn.CrossEntropyLoss(torch.tensor([1.0, 9.0]), reduction="none")

    assert (
        private_task(tmp_path)
        .update((X, Y), model=network, fit=with_loss(lambda *both: weighted(*both).mean()))
        .delta.flat()
        .all()
    )


@pytest.mark.parametrize("kind", [partial(torch.optim.SGD, lr=0.1, momentum=0.9), torch.optim.Adagrad])
def test_an_optimizer_may_keep_its_state_between_rounds_unless_it_has_stepped_without_noise(tmp_path, kind):
    task, net = private_task(tmp_path), network()
    optimizer = kind(net[2].parameters())

    def reusing(net, job):
        run(net, *job.private(net, optimizer, job.data))
        assert not isinstance(net[0].weight.grad_sample, list)  # They would pile up.

    task.rounds(2, (X, Y), model=net, fit=reusing)
    run(net, optimizer, [(X, Y)])

    with pytest.raises(TrainerError, match="has taken steps without"):
        task.update((X, Y), model=net, fit=reusing)


def test_a_task_without_privacy_rejects_the_call(tmp_path):
    with pytest.raises(TrainerError, match="the task has no `privacy`"):
        OwnTask(tmp_path, network()).update((X, Y), model=network, fit=fit)


def with_layer(layer):
    return nn.Sequential(layer, *network())


@pytest.mark.parametrize(
    ("net", "patterns", "said"),
    [
        (with_layer(nn.BatchNorm1d(4)), None, "0.running_mean is a running statistic"),
        (
            with_layer(nn.BatchNorm1d(4, affine=False, track_running_stats=False)),
            None,
            "layer 0 normalises by the batch",
        ),
        (network(), {"local": "2.*"}, "2.weight is local"),
    ],
)
def test_a_module_that_noise_cannot_protect_is_rejected_before_a_task_exists(tmp_path, net, patterns, said):
    with pytest.raises(TaskFileError, match=said):
        private_task(tmp_path, net, patterns=patterns)


def test_other_models_are_rejected_before_joining(tmp_path):
    recurrent, arrays = nn.LSTM(4, 2), [value.numpy() for value in network().state_dict().values()]
    for created, own, said in (
        (recurrent, recurrent, "a LSTM"),
        (network(), network().bfloat16(), "fewer than 32 bits"),
        (network(), arrays, "needs a `torch.nn.Module`"),
    ):
        with pytest.raises(ModelError, match=said):
            private_task(tmp_path, created).trainer((X, Y), model=own, fit=fit)


def test_a_frozen_normalisation_a_constant_buffer_and_an_unused_layer_are_allowed(tmp_path):
    net = with_layer(nn.BatchNorm1d(4).requires_grad_(False))
    net[1].register_buffer("positions", torch.ones(4))
    net[2].unused = nn.Linear(1, 1)
    task = private_task(tmp_path, net)

    update = task.update((X, Y), model=net, fit=fit).delta
    assert [name for name, array in zip(task.names, update.arrays(), strict=True) if not array.any()] == ["1.positions"]
    task.update((X, Y), model=net, fit=lambda net, job: fit(net.train(), job))  # The frozen layer does not follow.

    def forcing(net, job):
        net[0].training = True
        fit(net, job)

    with pytest.raises(TrainerError, match="layer 0 is in training mode"):
        task.update((X, Y), model=net, fit=forcing)


def test_schedules_and_closures_work_and_a_penalty_in_the_loss_is_reported(tmp_path, caplog):
    def elaborate(net, job):
        optimizer, batches = start(net, job, torch.optim.Adam)
        schedule = torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, len(batches))
        for batch in batches:
            optimizer.step(lambda batch=batch: (loss_of(net, batch) + net[2].weight.square().sum()).backward())
            schedule.step()

    assert private_task(tmp_path).update((X, Y), model=network, fit=elaborate).delta.flat().all()
    assert caplog.text.count("part of the gradient of 2.weight belongs to no record") == 1


def wide():
    return nn.Linear(2000, 2, bias=False)


def test_a_masked_task_adds_the_noise_that_the_ledger_charges_and_nothing_leaves_a_wrong_loop():
    data = {
        name: (torch.zeros(size, 2000), torch.zeros(size).long())
        for name, size in zip(NAMES, (20, 30, 50), strict=True)
    }
    fields = {"rounds": 2, "masking": {"groups": 1}, "training": {"epochs": 2}, "scoring": {"rule": "none"}}
    with fl.local_network(NAMES) as local:
        north = local["North"]
        local.declare("care", data, epsilon=3)
        task = north.create_task(
            "t", fl.weights_of(wide), purpose="care", privacy={"epsilon": 3, "batches": 4}, **fields
        )
        with pytest.raises(TrainerError, match="stepped its original optimizer"):
            local.train("t", data, model=wide, fit=original_optimizer)
        assert north.ledger.updates("t", 1) == ()

        last = local.train("t", data, model=wide, fit=fit).committed
        change = last.tensors.flat() - north.model("t", 0).tensors.flat()
        (budget,) = north.ledger.budgets(north.msp_id)

    # Records of zeros have no gradient. Each of 16 steps adds rate * noise * batches / 100 records, three times.
    noise = float(task.privacy.noise)
    assert change.std() == pytest.approx(0.5 * noise * 4 / 100 * (16 * 3) ** 0.5, rel=0.08)
    accountant = RDPAccountant()
    accountant.history = [(noise, 1 / 4, 16)]
    assert accountant.get_epsilon(1e-5) == pytest.approx(budget.used / 1e6, rel=0.05)


@pytest.mark.filterwarnings("ignore")  # Opacus's own
def test_another_network_without_the_private_folder_cannot_reproduce_the_noise_of_opacus():
    def with_opacus(net, job):
        settings = {"optimizer": torch.optim.SGD(net.parameters(), 0.1), "noise_multiplier": 5, "max_grad_norm": 1}
        loader = DataLoader(TensorDataset(*job.data), 10)
        wrapped, optimizer, loader = PrivacyEngine().make_private(module=net, data_loader=loader, **settings)
        run(wrapped, optimizer, loader)
        wrapped.to_standard_module()

    def noise(**options):
        with temporary_network(["North"]) as local:
            (me := local["North"]).create_task("t", fl.weights_of(wide), rounds=1)
            result = me.train(
                "t", (torch.zeros(10, 2000), torch.zeros(10).long()), model=wide, fit=with_opacus, **options
            )
            return result.committed.tensors.flat() - me.model("t", 0).tensors.flat()

    likeness = np.corrcoef([noise(), noise(), noise(public_seed=True), noise(public_seed=True)])

    assert abs(likeness[0, 1:]).max() < 0.1
    assert likeness[2, 3] > 0.999


def test_the_example_with_noise_runs(capsys, caplog):
    runpy.run_path(str(EXAMPLES / "own_private.py"))

    require_expected_warnings(["examples/own_private.py"], caplog.text)
    checked, _, accuracy = capsys.readouterr().out.rpartition("accuracy on other patients:")
    assert f"```text\n{checked}accuracy" in (EXAMPLES.parent / "docs/train/differential-privacy.md").read_text()
    assert (checked.startswith("Replacing or removing"), float(accuracy) > 0.8) == (True, True)
