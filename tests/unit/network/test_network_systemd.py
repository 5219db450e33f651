"""The unit with which systemd starts a network."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest

from fabric_fl import network
from fabric_fl.network import Consortium, NetworkError, Plan, orphans, supervision
from fabric_fl.network.directory import Home
from fabric_fl.network.plan import resolve_ports, save
from fabric_fl.network.site import installation
from fabric_fl.network.site.programs import ServiceSettings
from fabric_fl.network.systemd import UNIT, render, write_unit


@pytest.fixture(autouse=True)
def _own_home_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv("XDG_STATE_HOME", raising=False)


def planned(folder, **fields) -> Home:
    """A network that was asked for and not yet started."""
    home = Home.at(folder)
    folder.mkdir(parents=True)
    asked = Plan("devnet", Consortium.default(1), **fields)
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


def test_write_unit_rejects_missing_unstarted_in_memory_and_docker_networks(tmp_path):
    with pytest.raises(network.NoNetworkError, match="there is no network"):
        write_unit(tmp_path / "none")
    with pytest.raises(network.NoNetworkError, match="not been started"):
        write_unit(planned(tmp_path / "planned").root)
    with pytest.raises(NetworkError, match="in memory"):
        write_unit(planned(tmp_path / "memory", memory=True).root)
    with pytest.raises(NetworkError, match="Docker"):
        write_unit(planned(tmp_path / "docker", runtime="docker").root)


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
    for name, rest in (("systemctl", f'echo "$@" >> {tmp_path}/calls'), ("sudo", 'exec "$@"')):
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
