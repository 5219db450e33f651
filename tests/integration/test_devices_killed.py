"""A service for devices that is killed in the middle of a round."""

import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from plants import NETWORK, SEED, TASK, Plant, steps
from soaking import SOAKING

from fl_device.client import Device, Identity
from fl_device.data import OwnData
from hlf.osutil.ports import free_ports

PROGRAM = Path(__file__).parents[1] / "support" / "device_service_process.py"


def start(plant, address):
    command = [sys.executable, PROGRAM, plant.folder / "devices", address, str(len(plant.names))]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    assert process.stdout.readline() == "listens\n"
    return process


@pytest.mark.soak
@pytest.mark.parametrize("updates", [0, 1, 2, 3] if SOAKING else [2])
def test_a_killed_device_service_resumes_and_gives_the_same_update(tmp_path, updates):
    undisturbed = Plant(tmp_path / "undisturbed", 4)
    trainer = undisturbed.start()
    while not trainer.answers_at_once(TASK, NETWORK.initial, SEED):
        for name in undisturbed.names:
            steps(undisturbed.machine(name))
    undisturbed.close()

    plant, address = Plant(tmp_path / "killed", 4), f"127.0.0.1:{free_ports(1)[0]}"
    machines = [
        Device(
            replace(Identity.load(plant.folder / f"{name}.json"), url=f"https://{address}"),
            OwnData(plant.folder / f"{name}.npz"),
        )
        for name in plant.names
    ]
    service = start(plant, address)
    try:
        for machine in machines:  # the round begins when all have said what they have
            steps(machine)
        for machine in machines[:updates]:
            while not machine.sent:
                steps(machine)
        service.send_signal(signal.SIGKILL)
        service.communicate()
        service = start(plant, address)
        while service.poll() is None:
            for machine in machines:
                try:
                    steps(machine)
                except OSError:  # the round has ended, and so has the process
                    machine.disconnect()
    finally:
        service.kill()
        service.communicate()

    assert service.returncode == 0
    assert plant.mean() == undisturbed.mean()
