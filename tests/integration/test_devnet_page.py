"""The examples of docs/reference/devnet.md, run as printed except that they use a free port."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from waiting import wait_for

from hlf.osutil.ports import free_ports

PAGE = "".join((Path(__file__).parents[2] / name).read_text() for name in ("docs/reference/devnet.md", "hlf/README.md"))
PYTHON, SHELL = (re.findall(rf"^```{kind}\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL) for kind in ("python", "sh"))
BY_HAND = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}  # an activated environment


@pytest.fixture
def folder(tmp_path):
    """Where somebody has saved the page's chaincode."""
    (tmp_path / "assets.py").write_text(next(block for block in PYTHON if "serve(" in block))
    return tmp_path


def test_the_documented_commands_run_a_users_chaincode(folder):
    port = str(*free_ports(1))
    (commands,) = (
        block for block in re.findall(r"^```sh\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL) if "net" in block
    )
    client = next(block for block in PYTHON if 'connect("net/org1")' in block)
    with (folder / "log").open("w") as log:
        shell = subprocess.Popen(
            ["bash", "-c", commands.replace("9999", port)],
            cwd=folder,
            env=BY_HAND,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    try:
        wait_for(lambda: '"org1"' in (folder / "log").read_text() or shell.poll() is not None, 60)
        command = [sys.executable, "-c", client]
        said = subprocess.run(command, check=False, cwd=folder, capture_output=True, text=True, timeout=150)
    finally:
        os.killpg(shell.pid, signal.SIGTERM)
        shell.wait(60)
    assert said.stdout == "b'blue'\n", said.stderr + (folder / "log").read_text()
