"""The Makefile, the demo, `doctor` and the installer of extras agree on whether TensorFlow Federated can run."""

import os
import subprocess
import venv
from pathlib import Path

import pytest
from click.testing import CliRunner

from fabric_fl import extras
from fabric_fl.cli import main

ROOT = Path(__file__).parents[2]
TOO_OLD = "TensorFlow Federated needs glibc 2.31 or newer, and this system has glibc 2.28."

pytestmark = pytest.mark.tff


@pytest.fixture
def rhel_8(monkeypatch):
    monkeypatch.setattr("platform.libc_ver", lambda: ("glibc", "2.28"))
    monkeypatch.setattr(extras, "find_spec", lambda _name: None)


@pytest.mark.usefixtures("rhel_8")
@pytest.mark.parametrize(
    ("library", "can_run"),
    [(("glibc", "2.4"), False), (("glibc", "2.30"), False), (("glibc", "2.31"), True), (("", ""), False)],
)
def test_the_wheel_needs_glibc_2_31(monkeypatch, library, can_run):
    monkeypatch.setattr("platform.libc_ver", lambda: library)

    assert (extras.tff_platform_problem() == "") == can_run


def test_an_installation_that_exists_is_used_with_any_glibc(monkeypatch):
    monkeypatch.setattr("platform.libc_ver", lambda: ("glibc", "2.28"))

    assert extras.tff_platform_problem() == ""


@pytest.mark.usefixtures("rhel_8")
def test_no_advice_names_another_python_if_that_would_not_help(monkeypatch):
    from examples.demo.gardens import _how_to_get_tff

    monkeypatch.setattr("fabric_fl.cli.doctor._run_network_checks", lambda *_: ())
    doctor = CliRunner().invoke(main, ["doctor"])

    assert doctor.exit_code == 0
    assert f"{TOO_OLD} Use another system" in doctor.stdout
    assert _how_to_get_tff() == TOO_OLD


@pytest.mark.parametrize("glibc", ["2.28", "2.31"])
def test_make_asks_for_the_extra_only_if_it_can_be_installed(tmp_path, glibc):
    venv.create(tmp_path, symlinks=True)
    packages = next(tmp_path.glob("lib/*/site-packages"))
    (packages / "glibc.pth").write_text(f"import platform; platform.libc_ver = lambda: ('glibc', '{glibc}')\n")
    for program in ("uv", "pip"):
        (tmp_path / "bin" / program).write_text('#!/bin/sh\necho "$@"\n')
        (tmp_path / "bin" / program).chmod(0o755)

    printed = subprocess.check_output(
        ["make", "--silent", str(tmp_path / ".synced"), f"VENV={tmp_path}"], cwd=ROOT, env={"PATH": os.environ["PATH"]}
    )

    runtime, everything = printed.decode().splitlines()
    assert ("--extra tff" in runtime) == (glibc == "2.31")
    assert ("--no-extra tff" in everything) == (glibc == "2.28")
