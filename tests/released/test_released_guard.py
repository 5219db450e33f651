"""Tasks that a release left half done keep their version of the guard, and their audits hold."""

from __future__ import annotations

import json
import lzma
from pathlib import Path

import pytest
from click.testing import CliRunner
from released_own_code import GUARDED_TASKS, check_continuation, restarted

import fabric_fl as fl
from fabric_fl.cli import main

GUARDS = {"84b5dc81": 1, "40148b67": 2}
"""The release that introduced each version of the guard."""
EAST_COUNTS = {
    "guard-honest": {1: [1, 2, 3, 4], 2: [1, 2, 3, 4]},
    "guard-corrected": {1: [3, 4], 2: [3, 4]},
    "guard-equal-weights": {1: [2, 4], 2: [1, 2, 3, 4]},
    "guard-fixed-steps": {1: [1, 2, 3, 4], 2: [1, 2, 3, 4]},
}
"""The models that have East's update, under each version of the guard.

Version 1 of the guard also leaves it out if all claim one example, and allows for many examples under fixed steps.
Version 2 does neither. Under fixed steps, it still includes East's update, whose length of 1.1 is below the floor, 3.5.
"""


def require_holding_audit(export: Path) -> None:
    done = CliRunner().invoke(main, ["audit", "verify", str(export), "--format", "json"])
    assert done.exit_code == 0, done.output
    verdict = json.loads(done.stdout)
    assert (verdict["holds"], verdict["recomputed"]) == (True, True)


@pytest.fixture(scope="module", params=GUARDS)
def version(request):
    return Path(__file__).with_name(request.param)


@pytest.fixture(scope="module")
def home(version, tmp_path_factory):
    with restarted(version, tmp_path_factory.mktemp("released")) as home:
        yield home


@pytest.mark.parametrize("task", GUARDED_TASKS)
def test_a_half_done_task_ends_with_the_same_models_and_payments_and_its_audit_holds(version, home, task, tmp_path):
    guard = GUARDS[version.name]

    check_continuation(version, home, task)

    with fl.connect(home / "org1") as me:
        assert me.ledger.task(task).guard.v == guard
        assert [model.j for model in me.ledger.models(task) if "Org3MSP" in model.included] == EAST_COUNTS[task][guard]
        me.export_audit(task, tmp_path / "export.tar")
    require_holding_audit(tmp_path / "export.tar")


def test_the_releases_own_export_holds(version, tmp_path):
    export = tmp_path / "export.tar"
    export.write_bytes(lzma.decompress((version / "guard-export.tar.xz").read_bytes()))

    require_holding_audit(export)
