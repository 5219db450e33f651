"""Finding Fabric's programs, also in a shell without FABRIC_BIN."""

import subprocess

import pytest

from fabric_fl.network.directory import Home
from fabric_fl.network.engine import FABRIC_PROGRAMS, choose_engine, find_program, remember_programs
from hlf.clientfiles import extend_path


@pytest.fixture
def installed(tmp_path):
    """Two releases of Fabric, by the name of their directories."""
    for release in ("old", "new"):
        (tmp_path / release).mkdir()
        for name in FABRIC_PROGRAMS:
            (tmp_path / release / name).write_text("#!/bin/sh\n")
            (tmp_path / release / name).chmod(0o755)
    return tmp_path


def test_network_remembers_the_folder_of_its_programs(installed):
    home = Home.at(installed)
    assert choose_engine(None, {}, home)[0].name == "devnet"
    remember_programs(home, {"FABRIC_BIN": str(installed / "old")})
    assert find_program("peer", {}, home) == installed / "old" / "peer"
    assert choose_engine(None, {}, home)[0].name == "fabric"


def test_environment_overrides_the_remembered_folder(installed):
    home = Home.at(installed)
    remember_programs(home, {"PATH": str(installed / "old")})
    assert find_program("peer", {"FABRIC_BIN": str(installed / "new")}, home) == installed / "new" / "peer"


def test_fabric_bin_may_be_relative_and_may_name_the_unpacked_archive(installed, monkeypatch):
    monkeypatch.chdir(installed)
    (installed / "old").rename(installed / "bin")
    for named in ("bin", ".", str(installed)):
        assert find_program("peer", {"FABRIC_BIN": named}) == installed / "bin" / "peer"


def test_the_present_folder_is_not_searched_unless_it_is_named(installed, monkeypatch):
    monkeypatch.chdir(installed / "old")
    assert find_program("peer", {"PATH": "/nowhere"}) is None


def test_env_puts_the_programs_on_path_once(installed):
    for name in ("env", "admin.env"):
        (installed / name).write_text("export CHANNEL=fl\n")
    (installed / "new").rename(installed / "it's new")
    for folder in ("old", "it's new"):
        extend_path(installed, [str(installed / folder)])

    script = ". ./env && echo $CHANNEL && command -v peer"
    done = subprocess.run(
        ["/bin/sh", "-c", script], cwd=installed, env={"PATH": "/no"}, capture_output=True, check=True
    )

    assert done.stdout.decode().splitlines() == ["fl", str(installed / "it's new" / "peer")]


def test_programs_that_are_gone_are_not_found(installed):
    home = Home.at(installed)
    remember_programs(home, {"FABRIC_BIN": str(installed / "old")})
    (installed / "old" / "peer").unlink()
    assert find_program("peer", {}, home) is None


@pytest.mark.parametrize("text", ["", "[1]", "no JSON"])
def test_a_damaged_record_counts_as_none(installed, text):
    home = Home.at(installed)
    home.programs.write_text(text)
    assert find_program("peer", {}, home) is None
    remember_programs(home, {"FABRIC_BIN": str(installed / "new")})
    assert find_program("peer", {}, home) == installed / "new" / "peer"
