"""`for job in me.rounds(…)` with PyTorch, and own code under torchrun."""

import json
import os
import runpy
import subprocess
import sys

import pytest
import torch
from expected_warnings import require_expected_warnings
from own_tasks import EXAMPLES
from torch import nn

import fabric_fl as fl
from fabric_fl.learning.errors import TrainerError

UNSCORED = {"scoring": {"rule": "none"}}
PRIVATE = {"purpose": "care", "privacy": {"epsilon": 1}, "rounds": 2, "accept": True, **UNSCORED}
RECORDS = (torch.zeros(100, 1), torch.zeros(100))
RANKS = """
import json, sys, torch
from torch.nn.parallel import DistributedDataParallel
from torch.utils.data import DataLoader, DistributedSampler
import fabric_fl as fl
from loop_torch_cases import line

torch.distributed.init_process_group("gloo")
rank, seen = torch.distributed.get_rank(), {"seeds": [], "drawn": []}
examples = torch.tensor([[1.0], [3.0]])
loader = DataLoader(examples, sampler=DistributedSampler(examples, shuffle=False))

def step(net, job):
    optimizer = torch.optim.SGD(net.parameters(), 1.0)
    optimizer.zero_grad()
    (-net(next(iter(job.data)))).sum().backward()
    optimizer.step()
    job.log(rank=rank, examples_of_all=job.examples)

def evaluate(net, data):
    return -net(data).item()

with fl.connect(sys.argv[1]) as me:
    fit = lambda net, job: step(DistributedDataParallel(net), job)
    seen["fit"] = me.train("fit", loader, model=line(), fit=fit).model.weight.item()

    net = DistributedDataParallel(line())
    rounds = me.rounds("loop", net, loader, holdout=examples[:1], evaluate=evaluate)
    for last in (2, None):
        for job in rounds:
            seen["seeds"].append(job.seed)
            seen["drawn"].append(torch.rand(()).item())
            step(net, job)
            if job.round == last:
                break
    seen["loop"] = net.module.weight.item(), me.result("loop").model.weight.item()

    try:
        me.train("apart", loader, model=line(), fit=step)
    except fl.FabricFLError as error:
        seen["apart"] = error.message

with fl.connect(sys.argv[2]) as me:
    try:
        me.train("noisy", loader, model=torch.nn.Linear(1, 1), fit=step)
    except fl.FabricFLError as error:
        seen["noisy"] = error.remedy
json.dump(seen, open(f"{rank}.json", "w"))

def adding_up(net, data):
    torch.distributed.all_reduce(loss := net(data).detach())
    return loss.item()

with fl.connect(sys.argv[1]) as me:
    try:
        me.train("talks", loader, holdout=examples[:1], model=line(), fit=step, evaluate=adding_up)
    except (fl.FabricFLError, RuntimeError) as error:  # Rank 1 waits until rank 0 has ended.
        print(error, file=sys.stderr)
"""


def line():
    """Return y = 0 * x, with a buffer, which `DistributedDataParallel` broadcasts in each `forward`."""
    net = nn.Linear(1, 1, bias=False)
    nn.init.zeros_(net.weight)
    net.register_buffer("statistic", torch.ones(1))
    return net


@pytest.fixture(scope="module")
def north():
    with fl.local_network(["North"]) as network:
        yield network["North"]


@pytest.fixture(scope="module")
def private():
    """An organisation with a privacy budget, which joins no task without noise."""
    with fl.local_network(["South"]) as network:
        network["South"].declare("care", RECORDS, epsilon=3)
        yield network["South"]


def test_a_script_keeps_its_optimizer_and_schedule_and_ends_with_the_last_model(north):
    net, modes = line(), []
    optimizer = torch.optim.SGD(net.parameters(), 1.0)
    schedule = torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)
    north.create_task("kept", fl.weights_of(net), rounds=3, server={"step": "fedavg", "learning_rate": 2})

    @torch.no_grad()
    def evaluate(net, data):
        return -net(data).item()

    for _ in north.rounds("kept", net, examples=10, holdout=torch.ones(1), evaluate=evaluate):
        modes.append((net.training, torch.is_grad_enabled()))
        optimizer.zero_grad()
        (-net(torch.ones(1))).backward()
        optimizer.step()
        schedule.step()

    assert modes == [(True, True)] * 3
    assert net.weight.item() == 2 * (1 + 0.5 + 0.25)
    assert [row["loss"] for row in north.result("kept").history] == [-2, -3, -3.5]


def test_a_loop_gets_noise_from_job_private_and_sends_nothing_without_it(private):
    net = nn.Linear(1, 1, bias=False)
    initial, plain = net.weight.item(), torch.optim.Adam(net.parameters(), 0.1)
    private.create_task("loop", fl.weights_of(net), **PRIVATE)
    rounds = private.rounds("loop", net, RECORDS, accept=True)
    with pytest.raises(TrainerError, match=r"has not called `job\.private`"):
        list(rounds)
    with pytest.raises(TrainerError, match=r"`job\.skip`, which needs a task .* without `privacy`"):
        [job.skip() for job in rounds]

    for job in rounds:
        optimizer, batches = job.private(net, plain, job.data)
        for x, _ in batches:
            optimizer.zero_grad()
            net(x).mean().backward()
            optimizer.step()

    assert private.ledger.latest_model("loop").j == 2
    assert net.weight.item() != pytest.approx(initial, abs=1e-4)  # All gradients are 0, so only noise moves it.


def test_evaluating_another_model_leaves_the_loops_weights_and_modes_as_they_were(north):
    net, losses = nn.Sequential(line(), nn.Dropout(0), nn.Identity()), []
    north.create_task("evaluated", fl.weights_of(net), rounds=3)
    options = {"examples": 5, "holdout": torch.ones(1, 1), "evaluate": lambda net, x: -net(x).item()}

    for _ in north.rounds("evaluated", net, **options):
        net[0].weight.data += 1
        net[2].eval()
        losses.append(north.evaluate(north.latest("evaluated"))["loss"])
        assert [layer.training for layer in net] == [True, True, False]
    losses.append(north.evaluate(north.model("evaluated", 1))["loss"])

    assert (losses, net[0].weight.item()) == ([0, -1, -2, -1], 3)


@pytest.fixture(scope="module")
def ranks(north, private, tmp_path_factory):
    """Run `RANKS` in two processes; return what each has seen, and their messages."""
    folder = tmp_path_factory.mktemp("ranks")
    (folder / "job.py").write_text(RANKS)
    north.create_task("fit", fl.weights_of(line()), rounds=2, **UNSCORED)
    north.create_task("loop", fl.weights_of(line()), rounds=3)
    north.create_task("apart", fl.weights_of(line()), rounds=2, **UNSCORED)
    north.create_task("talks", fl.weights_of(line()), rounds=1)
    private.create_task("noisy", fl.weights_of(nn.Linear(1, 1)), **PRIVATE)
    variables = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path), "GLOO_SOCKET_IFNAME": "lo"}
    torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr", "127.0.0.1"]
    command = [*torchrun, "--nproc_per_node", "2", "job.py", north.profile, private.profile]
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False, timeout=400)
    assert done.returncode == 0, done.stderr
    return [json.loads((folder / f"{rank}.json").read_text()) for rank in (0, 1)], done.stderr


def test_both_ranks_train_in_fit_and_in_a_loop_and_one_update_is_sent(north, ranks):
    """The ranks' gradients are -1 and -3, so each round adds 2."""
    seen, _ = ranks

    assert [(own["fit"], own["loop"]) for own in seen] == [(4, [6, 6])] * 2
    assert [len(north.ledger.updates("loop", number)) for number in (1, 2, 3)] == [1, 1, 1]
    history = north.result("loop").history
    assert [(row["loss"], row["rank"], row["examples_of_all"]) for row in history] == [(-n, 0, 2) for n in (2, 4, 6)]


def test_the_ranks_share_the_seed_of_the_job_but_draw_other_numbers(ranks):
    first, second = ranks[0]

    assert first["seeds"] == second["seeds"]
    assert set(first["drawn"]).isdisjoint(second["drawn"])
    assert second["drawn"][0] != second["drawn"][1] == second["drawn"][2]  # Round 2 was left, and repeated.


def test_a_job_warns_of_torchruns_port(ranks):
    assert "FL-WARN-OPEN-PORT" in ranks[1]


def test_ranks_that_train_separate_models_stop_before_an_update(north, ranks):
    assert ["the ranks have different weights" in own["apart"] for own in ranks[0]] == [True, True]
    assert north.ledger.updates("apart", 1) == ()


def test_an_evaluate_that_would_wait_for_the_other_rank_is_rejected_before_an_update(north, ranks):
    assert "communicates with the other ranks (allreduce), but only rank 0 evaluates" in ranks[1]
    assert north.ledger.updates("talks", 1) == ()


def test_noise_is_rejected_in_all_ranks_before_joining(ranks):
    assert [own["noisy"] for own in ranks[0]] == ["Start this job without torchrun."] * 2


def test_the_loop_example_runs(capsys, caplog):
    runpy.run_path(str(EXAMPLES / "own_loop.py"))

    require_expected_warnings(["examples/own_loop.py"], caplog.text)
    assert float(capsys.readouterr().out.split()[-1]) > 0.8
