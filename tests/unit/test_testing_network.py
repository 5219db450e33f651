"""`fabric_fl.testing.Network` before it starts anything: its settings and the paths of scripts."""

from fabric_fl.testing import Network
from hlf.testing import _absolute_if_local_file


def test_testing_network_uses_the_channel_from_its_settings(tmp_path):
    assert Network(1, directory=tmp_path, settings={"channel": "mychannel"}).channel == "mychannel"
    assert Network(1, directory=tmp_path).channel == "fl"


def test_a_script_beside_the_tests_is_found_from_the_networks_directory(tmp_path, monkeypatch):
    here, directory = tmp_path / "project", tmp_path / "network"
    here.mkdir()
    directory.mkdir()
    (here / "assets.py").touch()
    monkeypatch.chdir(here)

    assert _absolute_if_local_file("assets.py", directory) == str(here / "assets.py")
    assert _absolute_if_local_file("--port", directory) == "--port"
    (directory / "assets.py").touch()  # where commands always ran
    assert _absolute_if_local_file("assets.py", directory) == "assets.py"
