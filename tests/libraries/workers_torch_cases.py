"""A worker process computes with the settings that the user's script has given PyTorch and JAX."""

from contextlib import ExitStack, closing

import jax
import torch

from fabric_fl.sdk.worker_settings import Settings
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
