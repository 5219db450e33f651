"""Tasks with version 1 of the guard, which 84b5dc81 left half done, keep that version, and their audits hold."""

from __future__ import annotations

import json
import lzma
from pathlib import Path

import pytest
from click.testing import CliRunner
from released_own_code import GUARDED_TASKS, check_continuation, restarted

import fabric_fl as fl
from fabric_fl.cli import main

VERSION = Path(__file__).with_name("84b5dc81")
EAST_COUNTS = {
    "guard-honest": [True, True, True, True],
    "guard-corrected": [False, False, True, True],
    "guard-equal-weights": [False, True, False, True],
    "guard-fixed-steps": [True, True, True, True],
}
"""Whether each model has East's update.

Version 1 of the guard also leaves it out if all claim one example, and allows for many examples under fixed steps.
"""


def require_holding_audit(export: Path) -> None:
    done = CliRunner().invoke(main, ["audit", "verify", str(export), "--format", "json"])
    assert done.exit_code == 0, done.output
    verdict = json.loads(done.stdout)
    assert (verdict["holds"], verdict["recomputed"]) == (True, True)


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    with restarted(VERSION, tmp_path_factory.mktemp("released")) as home:
        yield home


@pytest.mark.parametrize("task", GUARDED_TASKS)
def test_a_half_done_task_ends_with_the_same_models_and_payments_and_its_audit_holds(home, task, tmp_path):
    check_continuation(VERSION, home, task)

    with fl.connect(home / "org1") as me:
        assert me.ledger.task(task).guard.v == 1
        assert ["Org3MSP" in model.included for model in me.ledger.models(task)[1:]] == EAST_COUNTS[task]
        me.export_audit(task, tmp_path / "export.tar")
    require_holding_audit(tmp_path / "export.tar")


def test_the_releases_own_export_holds(tmp_path):
    export = tmp_path / "export.tar"
    export.write_bytes(lzma.decompress((VERSION / "guard-export.tar.xz").read_bytes()))

    require_holding_audit(export)
