"""Jobs with PyTorch, Keras 3 and Flower have only the sockets of ports.md, and keep records and keys private."""

import sys

import pytest
from flower_app import write_app
from watched_machine import COMMAND, NETWORK, watched_machine

ALONE = "min_train_nodes=1, min_evaluate_nodes=1, min_available_nodes=1"
TRAIN = '''    """Gradient descent with a momentum that is kept in `context.state`."""\n'''
KEEPS_RECORDS = """
    from watched_jobs import be_seen, records
    context.state["records"] = ArrayRecord(list(records()))
    be_seen()
"""


@pytest.fixture
def machine():
    with watched_machine() as watched:
        yield watched


def test_jobs_with_pytorch_and_keras_3_open_no_socket(machine):
    machine.network_up(1)

    machine.run_jobs("with_torch", "with_keras")

    machine.assert_as_documented(NETWORK)


def test_only_a_loaders_workers_and_torchrun_add_sockets(machine, monkeypatch):
    monkeypatch.setenv("GLOO_SOCKET_IFNAME", "lo")
    machine.network_up(1)
    machine.run_jobs("with_loader", "create_for_torch")
    machine.assert_as_documented(NETWORK | {"loader's worker"})

    torchrun = (sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr", "127.0.0.1")
    machine.run(*torchrun, "--nproc_per_node", 2, "-m", "watched_jobs", "as_rank")

    machine.assert_as_documented(NETWORK | {"loader's worker", "torchrun"})


def test_a_flower_app_opens_no_socket_as_a_simulation_or_as_a_job(machine):
    write_app(machine.folder / "app", options=ALONE, changes=[(TRAIN, KEEPS_RECORDS)])
    run = (COMMAND, "run", "app", "--run-config", "rounds=2")

    machine.run(*run, "--nodes", 2, "--processes", 2)
    machine.network_up(1)
    machine.run(
        *run, "--task", "lines", "--create", "--plain", "--profile", machine.profile(1), "--node-config=partition-id=0"
    )

    machine.assert_as_documented(NETWORK)
