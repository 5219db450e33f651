"""The scratch folder of a training process is removed when it ends, or when the next process starts."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from fabric_fl.learning.scratch_dir import TrainingFolder, remove_stale_folders

KILLED = """
import os, sys
from pathlib import Path
from fabric_fl.learning.scratch_dir import TrainingFolder
folder = TrainingFolder(Path(sys.argv[1]))
(folder.path / "data0").write_text("patients")
os.kill(os.getpid(), 9)
"""


def test_cleanup_removes_the_folder_of_a_killed_process_and_keeps_those_in_use(tmp_path: Path) -> None:
    private = tmp_path / "private"
    remove_stale_folders(private)
    used = TrainingFolder(private)
    assert used.path.stat().st_mode & 0o777 == 0o700
    ended = subprocess.run([sys.executable, "-c", KILLED, str(private)], check=False)
    assert ended.returncode == -9
    assert len(list(private.glob("*/data0"))) == 1
    remove_stale_folders(private)
    assert [path for path in private.iterdir() if path.is_dir()] == [used.path]
    used.remove()
    assert not used.path.exists()


def test_scratch_folder_without_a_private_folder_is_owner_only_and_removable() -> None:
    folder = TrainingFolder(None)
    assert folder.path.stat().st_mode & 0o777 == 0o700
    folder.remove()
    assert not folder.path.exists()
