"""Settings that the libraries read when they are imported, which child processes inherit, and shared fixtures."""

import os
import sys

import pytest

from hlf.osutil.portability import cores

os.environ |= {
    "FLWR_DISABLE_UPDATE_CHECK": "1",
    "FLWR_TELEMETRY_ENABLED": "0",
    "HF_HUB_DISABLE_TELEMETRY": "1",
    "JAX_DISABLE_MOST_OPTIMIZATIONS": "1",  # These small models train for only a few steps.
    "KERAS_BACKEND": "jax",
    "OMP_NUM_THREADS": "1",  # Several organisations and several files of tests share the cores.
}


def pytest_xdist_auto_num_workers():
    """Return only one process more than there are cores: each must import the libraries, and they seldom wait."""
    return cores() + 1


@pytest.fixture(scope="module", autouse=True)
def _absent_devices_are_not_seeded():
    """Keep `torch.manual_seed` from formatting the call stack for each absent device, which is slow under pytest."""
    torch = sys.modules.get("torch")
    with pytest.MonkeyPatch.context() as patch:
        for name in ("cuda", "mtia", "xpu"):
            devices = getattr(torch, name, None)
            if hasattr(devices, "manual_seed_all") and not devices.is_available():
                patch.setattr(devices, "manual_seed_all", lambda _seed: None)
        yield


@pytest.fixture
def flower_in_memory(monkeypatch):
    """Let Flower Apps run on the in-memory ledger. A simulation with `directory` or `processes` still gets devnet."""
    from network_in_memory import temporary_network

    from fabric_fl import local_network

    def network(names, tokens, **arguments):
        return (
            local_network(names, tokens=tokens, **arguments)
            if any(arguments.values())
            else temporary_network(names, tokens)
        )

    monkeypatch.setattr("fabric_fl.flower.runner.local_network", network)
