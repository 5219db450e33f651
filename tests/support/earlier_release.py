"""An earlier release's code, from this checkout's history, for tests that run it beside the present one."""

import shutil
import subprocess
from pathlib import Path

_ROOT = Path(__file__).parents[2]


def is_in_history(release: str) -> bool:
    """Return whether git can unpack this commit."""
    command = ["git", "cat-file", "-e", release]
    return bool(shutil.which("git")) and not subprocess.run(command, cwd=_ROOT, check=False).returncode


def unpack(release: str, lib: Path) -> Path:
    """Put a release's packages into a new folder, which comes before the present code if it is in PYTHONPATH."""
    lib.mkdir()
    script = f"git archive {release} fabric_fl hlf chaincode device | tar -x -C {lib} && cd {lib}"
    subprocess.run(["sh", "-c", f"{script} && mv chaincode/fl_chaincode device/fl_device ."], cwd=_ROOT, check=True)
    return lib
