"""Benchmark the time and memory of a round with many devices over TLS, for the service and for one device."""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Any

import numpy as np

from bench.child import Child
from bench.results import Result
from bench.usage import peak_memory
from fabric_fl.devices.enrolment import add_device
from fl_device.client import Busy, Device, Identity
from fl_device.data import OwnData

AT_ONCE = 100
CASES = {  # devices, widths of the network
    "0.1 MB": (1000, [32, 740, 1]),
    "1 MB": (100, [64, 3800, 1]),
    "10 MB": (40, [256, 9700, 1]),
}


class _Simulated(Device):
    """A device that sends a fixed update instead of training, so that one machine can simulate a thousand."""

    update: bytes

    def _compute_counts_or_update(self, work: dict[str, Any]) -> bytes:
        """Simulate a device's round: download the model, and return a precomputed update instead of training."""
        self._download_model(work["model"]["digest"], work["model"]["size"])
        return self.update


def measure() -> list[Result]:
    """Benchmark a round with many devices for each model size, and how its cost grows with their number."""
    results: list[Result] = []
    for label, (devices, widths) in CASES.items():
        with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as folder:
            results += _measure_device_round(Path(folder), label, devices, widths)
    return [*results, _measure_fleet_scaling(results[0].value)]


def _measure_fleet_scaling(each: float) -> Result:
    """Compare the processor time per device in the largest fleet with that in a fleet a tenth of its size."""
    devices, widths = CASES["0.1 MB"]
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as folder:
        fewer = _measure_device_round(Path(folder), "0.1 MB", devices // 10, widths)[0].value
    note = f"{each:.1f} ms with {devices} devices / {fewer:.1f} ms with {devices // 10}"
    return Result("devices: processor time for each in a fleet ten times as large", each / fewer, 1.3, note=note)


def _measure_device_round(folder: Path, label: str, devices: int, widths: list[int]) -> list[Result]:
    """Run one round with simulated devices; return the service's CPU time and memory, and one device's memory."""
    names = [f"press-{number}" for number in range(devices)]
    for name in names:
        add_device(folder / "devices", name, "https://127.0.0.1:8443", folder / f"{name}.json")
    random = np.random.default_rng(0)
    x = random.normal(size=(20, widths[0])).astype(np.float32)
    size = sum((inputs + 1) * outputs for inputs, outputs in pairwise(widths))
    update = random.integers(-1000, 1000, size, np.int32).tobytes()
    data = folder / "records.npz"
    np.savez(data, x=x, y=x[:, 0] > 0)
    with Child("bench.device_service", str(folder / "devices"), str(widths), str(devices)) as service:
        port = service.receive()
        service.send(seed=1)
        own = _start_device_process(folder, names.pop(), port, data)

        def device_of(name: str) -> _Simulated:
            identity = replace(Identity.load(folder / f"{name}.json"), url=f"https://127.0.0.1:{port}")
            device = _Simulated(identity, OwnData(data))
            device.update = update
            device.step()  # the round begins when all have said how many examples they have
            device.disconnect()
            return device

        def take_part(device: _Simulated) -> None:
            while not device.sent:
                try:
                    pause = device.step()
                except Busy as busy:
                    pause = busy.seconds
                if pause:
                    device.disconnect()
                    time.sleep(0.2)
            device.disconnect()

        with own, ThreadPoolExecutor(AT_ONCE) as side_by_side:
            list(side_by_side.map(take_part, list(side_by_side.map(device_of, names))))
            taken = service.receive()
            of_one = peak_memory(own.pid)
            own.terminate()
    each = 1000 * taken["processor"] / devices
    note = f"{devices} devices, {AT_ONCE} at once, in {taken['seconds']:.0f} s"
    return [
        Result(f"devices: processor time of the service for each, {label}", each, unit="ms", note=note),
        Result(f"devices: peak memory of the service, {label}", taken["peak_mb"], unit="MB"),
        Result(f"devices: peak memory of one, {label}", of_one / 1e6, 100, "MB", "Python, numpy and training"),
    ]


def _start_device_process(folder: Path, name: str, port: int, data: Path) -> subprocess.Popen[bytes]:
    """Start a subprocess that trains on `data` as the device `name`, connecting to the service at `port`."""
    file = folder / f"{name}.json"
    file.write_text(file.read_text().replace("8443", str(port)))
    return subprocess.Popen([sys.executable, "-m", "fl_device", file, data], stderr=subprocess.DEVNULL)
