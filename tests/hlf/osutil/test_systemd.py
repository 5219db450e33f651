"""systemd units for folders with arbitrary names."""

import shutil
import subprocess

import pytest

from hlf.osutil.systemd import unit, unit_name


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd-analyze is not installed")
@pytest.mark.parametrize("name", ["Klinik Süd", "100%z; $ß", "backslash\\", "病院"])
def test_systemd_accepts_a_units_name_and_text(tmp_path, name):
    folder = tmp_path / name
    folder.mkdir()
    file = tmp_path / unit_name("page", folder)
    file.write_text(unit(f"Page of {name}", folder, ["-m", "page", str(folder)]))

    checked = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", file], check=False, capture_output=True, text=True
    )
    assert (checked.returncode, [line for line in checked.stderr.splitlines() if file.name in line]) == (0, [])


def test_folders_of_the_same_name_get_different_units(tmp_path):
    first, second = (unit_name("page", tmp_path / network / "Klinik Süd") for network in "ab")

    assert first.startswith("page-Klinik-Sud-")
    assert first != second


def test_an_out_of_memory_kill_does_not_stop_the_unit(tmp_path):
    assert "\nOOMPolicy=continue\n" in unit("Page", tmp_path, ["-m", "page"])
