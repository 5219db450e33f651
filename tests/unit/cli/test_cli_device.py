"""`fabric-fl device`, and `fl-device` on the machine."""

from __future__ import annotations

import json
import stat
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from plants import NETWORK, TASK, point_at

from fabric_fl.cli import main
from fabric_fl.devices import DeviceTrainer
from fl_device.__main__ import main as device_main


@pytest.fixture
def call(tmp_path, monkeypatch):
    """Call a command for the organisation whose folder is tmp_path/org1."""
    folder = tmp_path / "org1"
    monkeypatch.setattr("fabric_fl.cli.device._device_registry_folder", lambda profile: profile / "devices")

    def called(*arguments: str) -> str:
        result = CliRunner().invoke(main, ["device", *arguments, "--profile", str(folder)])
        return result.output if result.exit_code == 0 else f"{result.exit_code}: {result.output}"

    return called


def test_a_device_is_added_listed_and_removed(call, tmp_path: Path) -> None:
    file = tmp_path / "press-7.json"

    added = call("add", "press-7", "--url", "https://plant.example:8443", "--out", str(file))

    assert added == f"Copy {file} to press-7, and delete it here. There, start: fl-device press-7.json DATA\n"
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    fields = json.loads(file.read_text())
    assert fields.keys() == {"name", "secret", "url", "root"}
    assert fields["url"] == "https://plant.example:8443"
    assert "PRIVATE KEY" not in fields["root"]
    assert call("list").splitlines()[1].split() == ["press-7", "never", "-", "-", "-"]
    assert call("remove", "press-7") == "press-7 does not take part any more.\n"
    assert call("remove", "press-7").startswith("1: error FL-DEVICE-UNKNOWN: there is no device press-7\n")


@pytest.mark.parametrize(
    ("url", "out", "code"),
    [
        ("http://plant.example", "press-7.json", "FL-DEVICE-URL"),
        ("plant.example:8443", "press-7.json", "FL-DEVICE-URL"),
        ("https://plant.example/fl", "press-7.json", "FL-DEVICE-URL"),
        ("https://plant.example:x", "press-7.json", "FL-DEVICE-URL"),
        ("https://plant.example", "nowhere/press-7.json", "FL-DEVICE-OUT"),
    ],
)
def test_failed_device_add_registers_nothing(call, tmp_path: Path, url: str, out: str, code: str) -> None:
    told = call("add", "press-7", "--url", url, "--out", str(tmp_path / out))

    assert told.startswith(f"1: error {code}: ")
    assert json.loads(call("list", "--format", "json")) == []


@pytest.fixture
def _signals(monkeypatch) -> None:
    """Leave the test's own process to end as it likes."""
    monkeypatch.setattr("signal.signal", lambda *_: None)


@pytest.mark.usefixtures("_signals")
def test_unfit_device_data_are_reported_on_the_device_and_in_the_list(call, tmp_path: Path, capsys) -> None:
    file, data = tmp_path / "press-7.json", tmp_path / "wear.npz"
    call("add", "press-7", "--url", "https://127.0.0.1:8443", "--out", str(file))
    np.savez(data, x=np.zeros((5, 3)), y=np.arange(5))
    trainer = DeviceTrainer(tmp_path / "org1" / "devices", "127.0.0.1:0", least=1)
    point_at(file, trainer)
    assert not trainer.answers_at_once(TASK, NETWORK.initial)
    try:
        ended = device_main([str(file), str(data)])
    finally:
        trainer.close()

    assert ended == 1
    assert capsys.readouterr().err == (
        "fl-device: FL-DATA-LABELS: the labels run from 0 to 4, the model has 2 classes\n  Number the classes from 0.\n"
    )
    assert call("list").splitlines()[1].split()[-1] == "FL-DATA-LABELS"


@pytest.mark.usefixtures("_signals")
@pytest.mark.parametrize("content", ["", "[]", '{"name": "press-7"}', "\0"])
def test_invalid_device_file_is_an_error(tmp_path: Path, capsys, content: str) -> None:
    file = tmp_path / "other.json"
    file.write_text(content)

    assert device_main([str(file), "wear.npz"]) == 1
    assert "fl-device: FL-DEVICE-FILE: " in capsys.readouterr().err
