"""A call that the contract of an old release lacks gives one error. Audits, backups and the upgrade still work."""

from __future__ import annotations

import json
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest
from companies import OWN, Company, Folder
from earlier_release import is_in_history, unpack
from release_variants import variants
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger.older_contracts import ContractTooOldError
from fabric_fl.network import Consortium, lifecycle
from fabric_fl.network.membership.consortium_writer import render_consortium
from fl_chaincode.records import Join, Update

EARLIER_PROGRAM = """
import fabric_fl as fl
from fabric_fl.learning import describe_mlp

with fl.connect(".network/org1") as me:
    me.register("North")
    for task in ("done", "open", "possible"):
        me.create_task(task, describe_mlp([2, 1]), rounds=2)
    me.train("done", "data.npz")
"""
ASSIGNMENTS = "schema: 1\nassignments:\n  - {creators: [Org1MSP], privacy: plain, data: ../../data.npz}\n"
pytestmark = pytest.mark.timeout(600)


@pytest.fixture(params=variants(["4c1614df", "84b5dc81"], in_ci=["84b5dc81"]))
def operator(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Company]:
    """An operator who has installed the present release, while the network of 0.4.0 or 0.5.0 goes on running."""
    if not is_in_history(request.param):
        pytest.skip(f"this checkout's history lacks {request.param}")
    variables = {"ENGINE": "devnet", "PYTHONPATH": str(unpack(request.param, tmp_path / "installed"))}
    earlier = Company("org1", Folder(tmp_path), variables=variables)
    earlier.agree(render_consortium(Consortium.default(1).on_free_ports()))
    features = np.random.default_rng(1).normal(size=(40, 2)).astype(np.float32)
    np.savez(tmp_path / "data.npz", x=features, y=(features[:, 0] > 0).astype(np.float32))
    (tmp_path / "earlier.py").write_text(EARLIER_PROGRAM)
    present = Company("org1", earlier.machine, variables={"ENGINE": "devnet"})
    try:
        earlier.shell("fabric-fl network up; python earlier.py")
        shutil.rmtree(tmp_path / "installed")
        yield present
    finally:
        present.end_jobs()
        lifecycle.down(tmp_path / ".network", wipe=True)


def test_only_jobs_and_new_tasks_wait_for_the_upgrade_and_a_service_then_continues(operator, tmp_path):
    folder, log = tmp_path / ".network/org1", tmp_path / "service.log"
    with fl.connect(folder) as me:
        assert me.train("possible", tmp_path / "data.npz").number == 2  # The ledger's copy gives the status.

    # Without the copy, a job asks the contract for the status, in a form that is too new for it.
    shutil.rmtree(folder / "coordinator")
    (folder / "coordinator/ledger.sqlite").mkdir(parents=True)
    with fl.connect(folder) as me:
        with pytest.raises(ContractTooOldError):
            me.train("open", tmp_path / "data.npz")
        with pytest.raises(ContractTooOldError) as refusal:
            me.create_task("new", describe_mlp([2, 1]), guard=True, masking=False)
        assert "fabric-fl network upgrade" in refusal.value.remedy
        assert [task.id for task in me.ledger.tasks()] == ["done", "open", "possible"]
        assert not [*me.ledger.records(Update, {"task": "open"}), *me.ledger.records(Join, {"task": "open"})]

    operator.shell(f"fabric-fl audit done {OWN}; fabric-fl audit export done done.tar {OWN}")
    assert json.loads(operator.shell("fabric-fl audit verify done.tar --json").stdout)["holds"]

    (folder / "assignments.yaml").write_text(ASSIGNMENTS)
    service = operator.begin(f"exec fabric-fl participant serve {OWN} 2> service.log")
    wait_for(lambda: log.exists() and "fabric-fl network upgrade" in log.read_text(), 60)
    operator.shell("fabric-fl network backup saved; fabric-fl network upgrade")

    with fl.connect(folder) as me:
        wait_for(lambda: me.ledger.head("open").j == 2, 120)
        assert me.create_task("new", describe_mlp([2, 1]), guard=True, masking=False).guard.v == 3
    service.send_signal(signal.SIGTERM)
    service.communicate(timeout=60)
