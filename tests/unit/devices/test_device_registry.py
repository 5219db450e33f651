"""The registry of an organisation's devices."""

from __future__ import annotations

import stat
from pathlib import Path

import pytest

from fabric_fl.devices import Device, LastRound
from fabric_fl.devices import registry as module
from fabric_fl.devices.errors import DeviceError
from fabric_fl.devices.registry import Register


def test_a_device_is_known_by_its_secret_until_another_process_removes_it(tmp_path: Path) -> None:
    with Register(tmp_path / "devices") as service, Register(tmp_path / "devices") as command:
        secret = command.add("press-7")

        assert service.recognises("press-7", secret)
        assert not service.recognises("press-7", "0" * 64)
        assert not service.recognises("press-8", secret)
        command.remove("press-7")
        assert not service.recognises("press-7", secret)
    content = (tmp_path / "devices" / module.FILE).read_bytes()
    assert secret.encode() not in content
    assert stat.S_IMODE((tmp_path / "devices" / module.FILE).stat().st_mode) == 0o600


def test_device_names_must_be_simple_and_unique(tmp_path: Path) -> None:
    with Register(tmp_path) as register:
        register.add("press-7")
        for name, code in (
            ("press-7", "FL-DEVICE-EXISTS"),
            ("press 7", "FL-DEVICE-NAME"),
            ("a:b", "FL-DEVICE-NAME"),
            ("", "FL-DEVICE-NAME"),
        ):
            with pytest.raises(DeviceError) as refused:
                register.add(name)
            assert refused.value.code == code
        with pytest.raises(DeviceError, match="there is no device press-8"):
            register.remove("press-8")


def test_registry_reports_silent_devices_problems_and_the_last_round(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = [1_000_000.0]
    monkeypatch.setattr(module.time, "time", lambda: clock[0])
    with Register(tmp_path) as register:
        for name in "abcd":
            register.add(name)
        register.hear("a", 10)
        clock[0] += module.DAY_S
        register.hear("b", 30)
        register.hear("c", 0, "FL-DATA-LABELS")
        register.record("round", "wear", 3, {"a": 10, "b": 30})
        clock[0] += 1

        assert register.ready() == {"b": 30}
        with Register(tmp_path) as page:  # what was heard is not written yet
            assert {device.seen for device in page.devices()} == {None}
        assert register.devices() == [
            Device("a", 1_000_000.0, 10, None, 0.25),
            Device("b", 1_086_400.0, 30, None, 0.75),
            Device("c", 1_086_400.0, 0, "FL-DATA-LABELS"),
            Device("d", None, 0, None),
        ]
        assert [device.silent(clock[0]) for device in register.devices()] == [True, False, False, True]
        assert register.last_round() == LastRound("wear", 1_086_400.0, 2, 3, 40)


def test_devices_are_listed_in_natural_sort_order(tmp_path: Path) -> None:
    names = ["7b", "press-2", "press-2.1", "press-10", "press-x"]
    with Register(tmp_path) as register:
        for name in reversed(names):
            register.add(name)
        assert [device.name for device in register.devices()] == names


def test_corrupt_registry_file_is_an_error(tmp_path: Path) -> None:
    (tmp_path / module.FILE).write_text("something else entirely, and long enough not to be taken for a new file" * 20)

    with pytest.raises(DeviceError, match="cannot be used") as refused:
        Register(tmp_path)
    assert refused.value.code == "FL-DEVICE-REGISTER"
