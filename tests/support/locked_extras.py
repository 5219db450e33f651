"""Write pip's lists for the extras from uv.lock: `python tests/support/locked_extras.py`, when that has changed."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from fabric_fl.extras import LISTS

ROOT = Path(__file__).parents[2]
_FIRST_LINE = "# What fabric-fl[{}] is tested with, from uv.lock, for pip install --no-deps -r.\n"


def listed(extra: str) -> str:
    """Return an extra's list: all that runs with TensorFlow Federated, or what `ca` adds to any versions."""
    locked = _export("--extra", extra)
    if extra != "tff":
        present = set(_export())
        locked = [line for line in locked if line not in present]
    return _FIRST_LINE.format(extra) + "".join(locked)


def _export(*arguments: str) -> list[str]:
    shown = ("--no-hashes", "--no-header", "--no-annotate")
    command = ("export", "--frozen", "--quiet", "--no-dev", "--no-emit-workspace", *shown, *arguments)
    uv = Path(sys.executable).with_name("uv")
    done = subprocess.run([uv, *command], cwd=ROOT, capture_output=True, text=True, check=True)
    return done.stdout.splitlines(keepends=True)


if __name__ == "__main__":
    for each, path in LISTS.items():
        path.write_text(listed(each))
