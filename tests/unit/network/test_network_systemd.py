"""The unit with which systemd starts a network."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest
from click.testing import CliRunner
from supervisor.datatypes import dict_of_key_value_pairs

from fabric_fl.cli import main
from fabric_fl.network import Consortium, NetworkError, orphans, supervision
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.service import check_unit, network_is_down
from fabric_fl.network.errors import NoNetworkError
from fabric_fl.network.plan import NetworkPlan, resolve_ports, save
from fabric_fl.network.site import installation
from fabric_fl.network.site.programs import ServiceSettings
from fabric_fl.network.site.starting import start_service
from fabric_fl.network.systemd import UNIT, render, write_unit


@pytest.fixture(autouse=True)
def _own_home_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv("XDG_STATE_HOME", raising=False)


def planned(folder, **fields) -> Home:
    """A network that was asked for and not yet started."""
    home = Home.at(folder)
    folder.mkdir(parents=True)
    asked = NetworkPlan("devnet", Consortium.default(1), **fields)
    save(home, asked, resolve_ports(home, asked))
    return home


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd-analyze is not installed")
@pytest.mark.parametrize("name", [".network", "our net", '100 % "ours" and $HOME\'s', "long" * 30])
def test_systemd_accepts_the_unit(tmp_path, name):
    home = planned(tmp_path / name)
    home.supervisor_config.touch()
    unit = write_unit(home.root)

    # the copy, as one installs it: systemd-analyze reads no folder with blanks
    installed = shutil.copy(unit, tmp_path)
    checked = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", installed], check=False, capture_output=True, text=True
    )
    assert [line for line in checked.stderr.splitlines() if UNIT in line] == []
    assert checked.returncode == 0, checked.stderr


def test_the_unit_runs_as_the_directorys_owner_and_escapes_what_systemd_would_replace(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "executable", '/opt/$a "b"/100%/python')
    (tmp_path / "5%").mkdir()
    unit = render(Home.at(tmp_path / "5%"))

    assert f"WorkingDirectory={tmp_path}/5%%\n" in unit
    assert r'ExecStart=/usr/bin/env "/opt/$$a \"b\"/100%%/python" -m fabric_fl.network.systemd' in unit
    assert re.search(r"^User=\w+$", unit, re.MULTILINE)


def test_write_unit_rejects_missing_unstarted_and_in_memory_networks(tmp_path):
    with pytest.raises(NoNetworkError, match="there is no network"):
        write_unit(tmp_path / "none")
    with pytest.raises(NoNetworkError, match="not been started"):
        write_unit(planned(tmp_path / "planned").root)
    with pytest.raises(NetworkError, match="in memory"):
        write_unit(planned(tmp_path / "memory", memory=True).root)


def started(folder, **participant) -> Home:
    """A network with one organisation's folder, and the supervisord.conf of a version that had no service."""
    home = planned(folder)
    home.supervisor_config.write_text("[supervisord]\n")
    home.organisation("org1").mkdir()
    (home.organisation("org1") / "connection.json").touch()
    settings = {"schema": 1, "msp_id": "Org1MSP", "channel": "fl", "chaincode": "fl", "stores": {}}
    settings |= {"private": "private", "store": "blobs"} | participant
    (home.organisation("org1") / "participant.json").write_text(json.dumps(settings))
    return home


def test_the_unit_may_write_to_the_organisations_folders_outside_the_network(tmp_path):
    home = started(tmp_path / "site" / ".network", private="/srv/private", store="/srv/blobs", spent="/srv/dp/spent")

    text = write_unit(home.root, ServiceSettings(writable=("/srv/checkpoints",))).read_text()

    state, consortium = tmp_path / "home/.local/state/fabric-fl", tmp_path / "site/network"
    expected = [home.root, state, consortium, "/srv/private", "/srv/blobs", "/srv/dp", "/srv/checkpoints", "/tmp"]
    assert set(map(str, expected)) <= set(re.findall(r'^ReadWritePaths="-(.*)"$', text, re.MULTILINE))
    assert "\nProtectSystem=strict\n" in text
    assert state.is_dir()
    assert consortium.is_dir()


def test_jobs_get_the_shells_proxy_until_an_empty_variable_removes_it(tmp_path, monkeypatch):
    home = started(tmp_path / ".network")
    monkeypatch.setenv("grpc_proxy", "http://me:s%40cret@localhost:3128")
    assert "cret" not in write_unit(home.root).read_text()
    monkeypatch.delenv("grpc_proxy")
    write_unit(home.root)

    participant = supervision.render(home, []).partition("[program:participant-org1]")[2].partition("[program")[0]
    assert 'grpc_proxy="http://me:s%%40cret@localhost:3128"' in participant
    assert (home.root / "service.json").stat().st_mode & 0o777 == 0o600
    monkeypatch.setenv("grpc_proxy", "")
    write_unit(home.root)
    assert "grpc_proxy" not in supervision.render(home, [])
    monkeypatch.setenv("grpc_proxy", 'http://me:s"cret@localhost:3128')
    with pytest.raises(NetworkError, match="quotation mark"):
        write_unit(home.root)


def test_the_caches_of_a_new_account_exist_and_are_writable(tmp_path, monkeypatch):
    monkeypatch.setenv("HF_HOME", str(tmp_path / "models"))

    text = write_unit(started(tmp_path / ".network").root).read_text()

    for folder in (tmp_path / "models", *(tmp_path / "home" / name for name in (".cache", ".keras", ".nv", ".triton"))):
        assert folder.is_dir()
        assert f'ReadWritePaths="-{folder}"' in text


def test_jobs_get_the_choice_of_gpu_and_the_variables_that_are_named(tmp_path):
    home = started(tmp_path / ".network")

    def service(*options, **shell):
        words = ["network", "service", "--home", str(home.root), "--monitor", "off", *options]
        done = CliRunner().invoke(main, words, env=shell)
        line = re.search(r"^environment = (.*)$", supervision.render(home, []), re.MULTILINE)[1]
        return done, dict_of_key_value_pairs(line.replace("%%", "%"))

    shell = {"CUDA_VISIBLE_DEVICES": "1", "LD_LIBRARY_PATH": "/opt/cuda", "TOKEN": "secret", "OTHER": "1"}
    done, variables = service("--env", "WARD=7, a=5%", "--env", "TOKEN", **shell)
    assert [variables.get(name) for name in (*shell, "WARD")] == ["1", "/opt/cuda", "secret", None, "7, a=5%"]
    assert re.search("jobs get .*CUDA_VISIBLE_DEVICES, .*TOKEN, WARD", done.stderr)
    assert "secret" not in done.output + (home.root / UNIT).read_text()
    assert 'Environment="LD_LIBRARY_PATH=/opt/cuda"' in (home.root / UNIT).read_text()

    _, variables = service("--env", "TOKEN", CUDA_VISIBLE_DEVICES="")
    assert [variables.get(name) for name in ("CUDA_VISIBLE_DEVICES", "TOKEN", "WARD")] == ["", None, "7, a=5%"]
    assert "'MY WARD' is not a variable's name" in service("--env", "MY WARD=7")[0].stderr


def test_a_process_of_the_network_does_not_change_the_services_programs(tmp_path, monkeypatch):
    home = started(tmp_path / ".network")
    write_unit(home.root)
    home.supervisor_config.write_text(before := supervision.render(home, []))
    write_unit(home.root, ServiceSettings(monitor="off"))

    assert supervision.render(home, []) != before
    monkeypatch.setattr(os, "environ", os.environ | orphans.mark(home))
    assert supervision.render(home, []) == before


@pytest.fixture
def system(tmp_path, monkeypatch):
    """Stand-ins for systemd's folder, `systemctl` and `sudo`. Returns the file that lists their calls."""
    for folder in ("bin", "units"):
        (tmp_path / folder).mkdir()
    for name, rest in (("systemctl", f'echo "$@" >> {tmp_path}/calls'), ("sudo", '[ "$1" != -n ] || shift; exec "$@"')):
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{rest}\n")
        (tmp_path / "bin" / name).chmod(0o700)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    monkeypatch.setattr(installation, "UNITS", tmp_path / "units")
    return tmp_path / "calls"


def test_installing_starts_the_unit_and_never_replaces_another_networks(tmp_path, system):
    unit = write_unit(started(tmp_path / "first").root)
    installation.install(unit)
    installation.install(unit)

    assert system.read_text().splitlines() == ["daemon-reload", f"enable {UNIT}", f"restart {UNIT}"] * 2
    with pytest.raises(NetworkError, match="runs another network"):
        installation.install(write_unit(started(tmp_path / "second").root))
    assert (tmp_path / "units" / UNIT).read_text() == unit.read_text()
    (tmp_path / "bin" / "systemctl").write_text("#!/bin/sh\necho not booted with systemd; exit 1\n")
    with pytest.raises(NetworkError, match="has failed: not booted with systemd"):
        installation.install(unit)


def answer_as_systemd(folder, state, starts="true"):
    """Let `systemctl` report a state, and run a script when it is to start the unit."""
    script = f"""#!/bin/sh
[ "$1" != show ] || printf 'MainPID=%s\\nActiveState={state}\\n' "$(cat {folder}/pid 2>/dev/null || echo 0)"
[ "$1" != restart ] || {{ {starts}
}}
"""
    (folder / "bin" / "systemctl").write_text(script)


def test_a_unit_that_ends_at_once_is_not_called_started_and_doctor_names_the_journal(tmp_path, system):
    home = started(tmp_path / ".network")
    write_unit(home.root)
    answer_as_systemd(tmp_path, "activating")
    shutil.copy(tmp_path / "bin" / "sudo", journal := tmp_path / "bin" / "journalctl")
    journal.write_text("#!/bin/sh\necho libpython: cannot open\n")

    with pytest.raises(NetworkError, match="has ended as soon as it was started: libpython: cannot open"):
        start_service(home)

    assert network_is_down(home).remedy == f"`sudo journalctl --unit {UNIT}` shows why."
    answer_as_systemd(tmp_path, "inactive")
    assert "network up" in network_is_down(home).remedy


@pytest.mark.parametrize("may_start", [True, False], ids=["with sudo", "without"])
def test_the_installed_unit_starts_the_supervisor_or_doctor_says_how(tmp_path, system, may_start):
    home = planned(tmp_path / ".network")
    home.supervisor_config.touch()
    shutil.copy(write_unit(home.root), tmp_path / "units" / "ours.service")
    (home.root / "service.json").unlink()  # The supervisor needs no programs here.
    unit = f"cd {home.root}; {sys.executable} -m fabric_fl.network.systemd >/dev/null 2>&1 & echo $! > {tmp_path}/pid"
    answer_as_systemd(tmp_path, "inactive", unit if may_start else "exit 1")
    supervisor = supervision.Supervisor(home)

    try:
        with home.locked():  # as `up` holds it
            supervisor.run([])

        remedies = [each.remedy for each in check_unit(installation.InstalledUnit.find(home))]
        assert supervisor.is_running()
        if may_start:
            assert (supervisor.process_id(), remedies) == (int((tmp_path / "pid").read_text()), [])
        else:
            assert remedies == ["Run `sudo systemctl start ours.service`."]
    finally:
        supervisor.shutdown()
