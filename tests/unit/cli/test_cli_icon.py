"""The desktop icon that logs in and opens the web interface, and the address that it uses."""

import shlex

import pytest

from fabric_fl.cli.support.icon import forwarding_file, remember_address, saved_address, write_icon
from fabric_fl.errors import FabricFLError


def test_address_of_the_last_started_web_interface_is_remembered(tmp_path):
    (tmp_path / "coordinator").mkdir()
    with pytest.raises(FabricFLError, match="no web interface was started"):
        saved_address(tmp_path)

    remember_address(tmp_path, "", "http://127.0.0.1:8686/")
    assert saved_address(tmp_path) == "http://localhost:8686"
    remember_address(tmp_path, "https://fl.hospital.example", "")
    assert saved_address(tmp_path) == "https://fl.hospital.example"
    remember_address(tmp_path, "", "")  # others reach it by a name that only they know
    assert saved_address(tmp_path) == "https://fl.hospital.example"


def test_icon_command_quotes_any_folder_name(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    folder = tmp_path / 'St. Mary "100 %" \\ ward'

    file = write_icon("Org1MSP", folder, None, None)

    assert file.parent == tmp_path / "applications"
    command = next(line for line in file.read_text().splitlines() if line.startswith("Exec="))
    assert r'\\"100 %%\\" \\\\ ward' in command  # as the Desktop Entry Specification spells them
    words = shlex.split(command.removeprefix("Exec=").replace("\\\\", "\\").replace("%%", "%"))
    assert words[1:] == ["-m", "fabric_fl.cli", "login", "--open", "--profile", str(folder)]


def test_a_browser_gets_a_private_file_instead_of_the_link(tmp_path):
    file = tmp_path / "coordinator" / "login.html"

    assert forwarding_file(tmp_path, "http://localhost:8686/login#ticket=abc") == file.as_uri()
    assert "url=http://localhost:8686/login#ticket=abc" in file.read_text()
    assert file.stat().st_mode & 0o077 == 0
