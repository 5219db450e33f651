"""What training writes: it goes with its process, or when the next one starts."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from fabric_fl.learning.scratch_dir import TrainingFolder, clear_left_behind

KILLED = """
import os, sys
from pathlib import Path
from fabric_fl.learning.scratch_dir import TrainingFolder
folder = TrainingFolder(Path(sys.argv[1]))
(folder.path / "data0").write_text("patients")
os.kill(os.getpid(), 9)
"""


def test_what_a_killed_process_has_left_goes_and_what_is_in_use_stays(tmp_path: Path) -> None:
    private = tmp_path / "private"
    clear_left_behind(private)
    used = TrainingFolder(private)
    assert used.path.stat().st_mode & 0o777 == 0o700
    ended = subprocess.run([sys.executable, "-c", KILLED, str(private)], check=False)
    assert ended.returncode == -9
    assert len(list(private.glob("*/data0"))) == 1
    clear_left_behind(private)
    assert [path for path in private.iterdir() if path.is_dir()] == [used.path]
    used.remove()
    assert not used.path.exists()


def test_without_a_private_folder_it_lies_in_the_temporary_directory() -> None:
    folder = TrainingFolder(None)
    assert folder.path.stat().st_mode & 0o777 == 0o700
    folder.remove()
    assert not folder.path.exists()
