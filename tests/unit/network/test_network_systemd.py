"""The unit with which systemd starts a network."""

import re
import shutil
import subprocess
import sys

import pytest

from fabric_fl import network
from fabric_fl.network import Consortium, NetworkError, Plan
from fabric_fl.network.directory import Home
from fabric_fl.network.plan import resolve_ports, save
from fabric_fl.network.systemd import UNIT, render, write_unit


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
