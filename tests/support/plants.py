"""An organisation with devices, whose service really listens."""

from __future__ import annotations

import contextlib
import dataclasses
import http.client
import json
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Self

import numpy as np

from fabric_fl.devices import DeviceTrainer
from fabric_fl.devices.enrolment import add_device
from fabric_fl.learning import TrainingTask, describe_mlp
from fl_device.client import Busy, Device, Identity
from fl_device.data import OwnData

NETWORK = describe_mlp([3, 4, 1], seed=1)
TASK = TrainingTask(NETWORK.kind, NETWORK.architecture, NETWORK.loss, "sgd", "0.1", 2, 8, 10_000, id="wear")
SEED = 7
_BETWEEN_S = 1.5


def point_at(file: Path, trainer: DeviceTrainer) -> None:
    """Write the address on which the service listens into a device's credentials file."""
    host, port = trainer.address
    file.write_text(json.dumps(json.loads(file.read_text()) | {"url": f"https://{host}:{port}"}))


class Plant:
    """Some machines and their service, which a test may end and start anew."""

    def __init__(self, folder: Path, machines: int) -> None:
        self.folder = folder
        self.names = [f"press-{number}" for number in range(machines)]
        self._trainer: DeviceTrainer | None = None
        self._machines: list[Device] = []
        folder.mkdir(exist_ok=True)
        for number, name in enumerate(self.names):
            add_device(folder / "devices", name, "https://127.0.0.1:8443", folder / f"{name}.json")
            random = np.random.default_rng(number)
            x = random.normal(size=(20 + number, 3))
            np.savez(folder / f"{name}.npz", x=x, y=x.sum(axis=1) > 0)

    def start(self, **options: object) -> DeviceTrainer:
        self.stop()
        rules = {"enough": 100, "least": len(self.names)} | options
        self._trainer = DeviceTrainer(self.folder / "devices", "127.0.0.1:0", **rules)
        return self._trainer

    def stop(self) -> None:
        if self._trainer is not None:
            self._trainer.close()
            self._trainer = None

    def identity(self, name: str) -> Identity:
        """Return who a machine is, and where the service listens now."""
        host, port = self._trainer.address
        return dataclasses.replace(Identity.load(self.folder / f"{name}.json"), url=f"https://{host}:{port}")

    def close(self) -> None:
        self.stop()
        for machine in self._machines:
            machine.disconnect()

    def machine(self, name: str, data: str | None = None) -> Device:
        self._machines.append(Device(self.identity(name), OwnData(self.folder / (data or f"{name}.npz"))))
        return self._machines[-1]

    def mean(self) -> bytes:
        """Return what the service has written down of its one round."""
        (path,) = (path for path in (self.folder / "devices" / "wear").iterdir() if not path.suffix)
        return path.read_bytes()


class Fleet:
    """Machines that call again and again, in a few threads, until the block ends."""

    def __init__(self, machines: Sequence[Device], threads: int = 4) -> None:
        self._machines = machines
        self._over = threading.Event()
        self._threads = [
            threading.Thread(target=self._run, args=(machines[first::threads],), daemon=True)
            for first in range(threads)
        ]

    def _run(self, machines: Sequence[Device]) -> None:
        while not self._over.wait(_BETWEEN_S):
            for machine in machines:
                with contextlib.suppress(Busy, OSError, http.client.HTTPException):  # the service is not there yet
                    while not self._over.is_set() and not machine.step():
                        pass
                machine.disconnect()

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join()


def steps(machine: Device, number: int = 1) -> None:
    """Let a machine call so often, however busy the service is."""
    while number:
        try:
            machine.step()
            number -= 1
        except Busy:
            continue
    machine.disconnect()
