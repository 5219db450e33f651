"""A masked task in which one organisation is many machines, and two are hospitals of machines with a table."""

import json
import os
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from plants import Fleet
from soaking import times

from fabric_fl import network
from fabric_fl.cli.support.session import open_session
from fabric_fl.devices.enrolment import add_device
from fabric_fl.devices.registry import Register
from fabric_fl.network import Consortium
from fl_device.client import Device, Identity
from fl_device.data import OwnData
from hlf.osutil.ports import free_ports
from hlf.profile import ConnectionProfile

COMMAND = Path(sys.executable).with_name("fabric-fl")
MACHINES = times(12, 200)
SCHEMA = """\
columns:
- {name: force, kind: number, unit: kN, units: {N: 1/1000}, low: 0, high: 80, decimals: 1}
- {name: oil, kind: number, unit: °C, low: -20, high: 120}
- {name: tool, kind: category, levels: [{name: steel}, {name: carbide}]}
- {name: worn, kind: yes-no, aliases: [verschlissen]}
target: worn
"""
TASK = """\
schema: 1
id: wear
trainers: [Org1MSP, Org2MSP, Org3MSP]
rounds: 2
masking: {groups: 1}
bits: 16
model: {kind: numpy-mlp, hidden: 4}
data: schema.yaml
training: {optimizer: sgd, learning_rate: "0.5", epochs: 5, batch_size: 16}
"""


def records(seed: int, rows: int, *, german: bool = False) -> str:
    """Return a table in which tools under much force are worn, as the machine's program writes it."""
    random = np.random.default_rng(seed)
    lines = ["Force [N];Oil;Tool;Verschlissen" if german else "force,oil,tool,worn"]
    for _ in range(rows):
        force, oil, tool = int(random.integers(50, 750)), int(random.integers(20, 90)), random.integers(2)
        worn = force > 400
        lines.append(
            f"{force}00;{oil},0;{('steel', 'carbide')[tool]};{'ja' if worn else 'nein'}"
            if german
            else f"{force / 10},{oil},{('steel', 'carbide')[tool]},{'yes' if worn else 'no'}"
        )
    return "\n".join(lines) + "\n"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("devices")
    network.up(Consortium.default(3).on_free_ports(), home=folder / ".network", engine="devnet", memory=True)
    yield folder
    network.down(folder / ".network")


def start(folder, organisation, *arguments):
    environment = {**os.environ, "FABRIC_FL_PROFILE": f".network/org{organisation}"}
    command = [COMMAND, *map(str, arguments)]
    return subprocess.Popen(
        command, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )


def call(folder, organisation, *arguments):
    output, errors = start(folder, organisation, *arguments).communicate(timeout=300)
    assert output, errors
    return output


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_devices_and_tables_train_one_model_that_the_audit_reproduces(folder):
    (folder / "schema.yaml").write_text(SCHEMA)
    (folder / "task.yaml").write_text(TASK)
    (folder / "kept.csv").write_text(records(1000, 200))
    for organisation in (1, 2, 3):
        with open_session(folder / f".network/org{organisation}") as session:
            session.ledger.register(f"Plant {organisation}")
    address = f"127.0.0.1:{free_ports(1)[0]}"
    machines = []

    for number in range(MACHINES):
        file, table = folder / f"press-{number}.json", folder / f"press-{number}.csv"
        add_device(folder / ".network/org1/devices", f"press-{number}", f"https://{address}", file)
        table.write_text(records(number, 12, german=number % 2 == 1))
        machines.append(Device(Identity.load(file), OwnData(table)))
    taking = ("participant", "run", "wear", "--wait", "--format", "json", "--holdout")
    for organisation in (2, 3):
        (folder / f"plant-{organisation}.csv").write_text(records(2000 + organisation, 150))
    running = [
        start(folder, 1, *taking, "kept.csv", "--devices", address, "--enough", 100),
        start(folder, 2, *taking, "0.2", "--data", "plant-2.csv"),
        start(folder, 3, *taking, "0.2", "--data", "plant-3.csv"),
        start(folder, 1, "task", "create", "task.yaml", "--wait"),
    ]
    try:
        with Fleet(machines):
            told = [process.communicate(timeout=400) for process in running]
    finally:
        for process in running:
            process.kill()

    assert all(output for output, _ in told), told
    results = [json.loads(output) for output, _ in told[:3]]
    assert len({result["digest"] for result in results}) == 1
    assert len({result["worth"] for result in results}) == 1  # devices have no part in it, and keep nobody waiting
    assert min(result["metrics"]["accuracy"] for result in results) > 0.85
    audited = call(folder, 2, "audit", "wear")
    assert audited.count(" identical\n") == 2
    with Register(ConnectionProfile.load(folder / ".network/org1").participant.devices) as register:
        devices = register.devices()
    assert len(devices) == MACHINES
    assert all(device.problem is None and device.examples >= 10 for device in devices)
    assert sum(device.share for device in devices) == pytest.approx(1)
