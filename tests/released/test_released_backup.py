"""A released version's backup can be restored: its task continues, and its revocation stays in force."""

from __future__ import annotations

import json
import tarfile

import pytest
from click.testing import CliRunner
from leave_backup import PORTS, PURPOSE, create_for_purpose, declared_records
from leave_own_code import STOPPED_IN, fit_line, line, records, train
from leave_unfinished import outcome
from release_variants import folders_since

import fabric_fl as fl
from fabric_fl import audit, network
from fabric_fl.cli import main
from hlf.osutil import portability
from hlf.osutil.ports import RESERVATIONS, private_directory

VERSIONS = folders_since("60132709")


@pytest.fixture(scope="module", params=VERSIONS, ids=lambda version: version.name)
def version(request):
    return request.param


@pytest.fixture(scope="module")
def stored(version):
    return json.loads((version / "backup.json").read_text())


@pytest.fixture(scope="module")
def ports():
    """Wait until no other run of the tests on this machine uses the backup's ports."""
    shared_by_all_runs = (private_directory() / RESERVATIONS).resolve().parent
    with (shared_by_all_runs / f"port-{PORTS[0]}.lock").open("w") as file:
        portability.lock(file, wait=True)
        yield


@pytest.fixture(scope="module")
def home(version, ports, tmp_path_factory):
    folder = tmp_path_factory.mktemp("released")
    with tarfile.open(version / "backup.tar.xz") as archive:
        archive.extractall(folder, filter="tar")  # The filter "data" would not keep the folders private.
    home = folder / ".network"
    try:
        done = CliRunner().invoke(main, ["network", "restore", str(folder / "backup"), "--home", str(home)])
        assert done.exit_code == 0, done.output
        yield home
    finally:
        network.down(home)


def test_a_half_done_masked_task_ends_with_the_same_models_and_payments(home, stored):
    assert outcome(home, "masked")["digests"] == stored["masked"]["digests"][:STOPPED_IN]

    train(home, "masked")

    assert outcome(home, "masked") == stored["masked"]


def test_the_releases_export_and_a_new_one_hold_and_name_the_revocation(home, stored, tmp_path):
    with fl.connect(home / "org2") as me:
        me.export_audit("revoked", tmp_path / "new.tar")

    for export in home.with_name("revoked.tar"), tmp_path / "new.tar":
        verified = audit.verify(export)
        assert verified.findings == ()
        assert [round_.recomputed for round_ in verified.rounds] == stored["revoked"]["digests"][1:]
        (warning,) = verified.warnings
        assert f"has revoked data from which this model has learnt (declaration 1 for {PURPOSE}," in warning


def test_a_job_recognises_the_revoked_records_and_trains_on_others(home):
    others = records(0, 19, 200)
    with fl.connect(home / "org1") as north:
        north.declare(PURPOSE, others)
        create_for_purpose(north, "later", trainers=["North"], validators=["North"])

        with pytest.raises(fl.FabricFLError, match=f"those of declaration 1 for {PURPOSE}, which is revoked"):
            north.train("later", declared_records(0), model=line, fit=fit_line)
        assert north.train("later", others, model=line, fit=fit_line).number == 1
