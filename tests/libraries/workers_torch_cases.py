"""A worker process gets the tensors of the user's script, and the settings that it has given PyTorch and JAX."""

from contextlib import ExitStack, closing

import jax
import pytest
import torch
from torch.utils.data import DataLoader, SubsetRandomSampler, TensorDataset

import fabric_fl as fl
from fabric_fl.sdk.worker_settings import Settings
from fabric_fl.sdk.worker_tensors import tensor_reduction
from fabric_fl.sdk.workers import Worker


def test_a_worker_follows_the_script_and_keeps_what_only_its_own_code_has_set():
    def seen():
        types = str(torch.ones(1).dtype), str(jax.numpy.ones(1).dtype)
        return *types, torch.get_float32_matmul_precision(), torch.backends.cudnn.allow_tf32

    def in_worker(function):
        worker.place(Settings())
        return worker.place(function).call("__call__")

    with closing(Worker()) as worker:
        with ExitStack() as restore:
            restore.callback(torch.set_default_dtype, torch.float32)
            restore.callback(jax.config.update, "jax_enable_x64", False)
            restore.callback(setattr, torch.backends.cudnn, "allow_tf32", True)
            torch.set_default_dtype(torch.float64)
            jax.config.update("jax_enable_x64", True)
            torch.backends.cudnn.allow_tf32 = False
            assert in_worker(seen) == ("torch.float64", "float64", "highest", False)
        in_worker(lambda: torch.set_float32_matmul_precision("high"))
        assert in_worker(seen) == ("torch.float32", "float32", "high", True)


@pytest.fixture(scope="module")
def worker():
    with closing(Worker()) as started:
        yield started


def test_tensors_arrive_writable_and_with_their_values_layout_and_alignment(worker):
    whole = torch.randn(700, 1, 28, 28)
    marked = whole.clone()
    marked.unit = "mm"
    tensors = [
        *(whole, whole[100:600], whole[3:5], whole[5:5], whole[1, 0, 2, 3], whole[::2], whole.permute(0, 3, 2, 1)),
        *(whole.flatten()[1001:], whole.flatten()[7:99], whole[..., :-1], whole[..., -1]),
        *(whole.to(memory_format=torch.channels_last), whole.bfloat16(), whole.long(), whole.repeat(2, 1, 1, 1) > 0),
        *(whole.cfloat().mul(1j).conj(), torch.nn.Parameter(whole.clone()), whole.clone().requires_grad_(), marked),
    ]

    def features(tensor):
        memory = tensor.shape, tensor.stride(), tensor.data_ptr() % 64
        return type(tensor), tensor.dtype, memory, tensor.requires_grad, vars(tensor)

    def doubled():
        return [(features(tensor), tensor.detach().add_(tensor.detach().clone())) for tensor in tensors]

    for tensor, (seen, twice) in zip(tensors, worker.place(doubled).call("__call__"), strict=True):
        assert seen == features(tensor)
        assert torch.equal(twice, tensor + tensor)


def test_a_slice_is_sent_without_the_rest_of_its_tensor_and_without_a_copy(worker):
    whole = torch.ones(10_000, 1000)
    part, labels = whole[2000:4000], list(torch.arange(2000))

    def sizes():
        return part.untyped_storage().nbytes(), max(label.untyped_storage().nbytes() for label in labels)

    assert worker.place(sizes).call("__call__") == (part.nbytes, 64)
    assert tensor_reduction(part)[1][0].ctypes.data == part.data_ptr()
    assert whole.untyped_storage().resizable()


def test_large_tied_weights_stay_tied(worker):
    net = torch.nn.Sequential(torch.nn.Linear(600, 600), torch.nn.Linear(600, 600))
    net[1].weight = net[0].weight

    assert worker.place(lambda: net[1].weight is net[0].weight and net[0].weight.requires_grad).call("__call__")


def test_loaders_are_divided_among_workers_by_their_sizes_and_no_sampler_is_run_for_it():
    def examples(count):
        return TensorDataset(torch.ones(count, 1))

    generator = torch.Generator()
    state = generator.get_state()
    data = {name: DataLoader(examples(count)) for name, count in (("North", 10), ("South", 20), ("East", 90))}
    data["West"] = DataLoader(examples(500), sampler=SubsetRandomSampler(range(5), generator))
    net = torch.nn.Linear(1, 1)

    with fl.local_network(list(data), processes=2) as network:
        network["North"].create_task("uneven", fl.weights_of(net), rounds=1)
        network.train("uneven", data, model=net, fit=lambda net, job: torch.nn.init.ones_(net.weight))
        north, south, east, west = (me.host.worker for me in network.values())

    assert north is south is west is not east
    assert torch.equal(generator.get_state(), state)
