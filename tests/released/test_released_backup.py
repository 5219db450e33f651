"""A released version's backup can be restored: its task goes on in a new one, and its revocation stays in force."""

from __future__ import annotations

import json
import shlex
import tarfile

import numpy as np
import pytest
from click.testing import CliRunner
from leave_backup import PORTS, PURPOSE, create_for_purpose, declared_records
from leave_own_code import PROGRAMS, ROUNDS, SIZES, STOPPED_IN, descend, fit_line, line, records, train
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


def test_a_half_done_masked_task_keeps_its_models_and_goes_on_as_todo_says(home, stored, monkeypatch):
    assert outcome(home, "masked")["digests"] == stored["masked"]["digests"][:STOPPED_IN]
    profile = ["--profile", str(home / "org1")]
    steps = json.loads(CliRunner().invoke(main, ["todo", "--json", *profile]).stdout)
    (step,) = (step for step in steps if step["task"] == "masked")
    assert step["command"].startswith("fabric-fl task next masked masked-2 --profile")

    done = CliRunner().invoke(main, shlex.split(step["command"])[1:])
    assert done.exit_code == 0, done.output
    train(home, "masked")  # The jobs end its last round, and pay.
    monkeypatch.setitem(PROGRAMS, "masked-2", PROGRAMS["masked"])
    model = train(home, "masked-2").model

    ended = outcome(home, "masked")
    assert ended["digests"] == stored["masked"]["digests"][: len(ended["digests"])]
    assert all(ended["paid"].values())
    slopes, intercept = line().values()
    for _ in range(ROUNDS):
        own = [descend(slopes, intercept, records(site, size), 0.25) for site, size in enumerate(SIZES)]
        slopes, intercept = (np.average(arrays, 0, SIZES) for arrays in zip(*own, strict=True))
    np.testing.assert_allclose([*model["slopes"], *model["intercept"]], [*slopes, *intercept], atol=1e-5)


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
        create_for_purpose(north, "later", masking=False, trainers=["North"], validators=["North"])

        with pytest.raises(fl.FabricFLError, match=f"those of declaration 1 for {PURPOSE}, which is revoked"):
            north.train("later", declared_records(0), model=line, fit=fit_line)
        assert north.train("later", others, model=line, fit=fit_line).number == 1
