"""Install a network's unit in systemd, and start it."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from pathlib import Path

from fabric_fl.network.directory import shown
from fabric_fl.network.errors import NetworkError

UNITS = Path("/etc/systemd/system")


def install(unit: Path) -> None:
    """Copy a unit to systemd's folder, enable it, and start or restart it. Other users than root need sudo for that.

    Raises:
        NetworkError: Another network's unit has this name, or a command failed.
    """
    target = UNITS / unit.name
    if target.exists() and os.access(target, os.R_OK) and _working_directory(target) != _working_directory(unit):
        raise NetworkError(
            f"{target} runs another network, in {_working_directory(target)}",
            remedy=f"Remove it if that network is gone. Otherwise copy {shown(unit)} there under another name, and "
            "start it with `sudo systemctl enable --now NAME`.",
        )
    for words in (
        ("install", "-m", "644", str(unit), str(target)),
        ("systemctl", "daemon-reload"),
        ("systemctl", "enable", unit.name),
        ("systemctl", "restart", unit.name),
    ):
        command = [*(("sudo",) if os.geteuid() else ()), *words]
        try:
            done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
            failure = (done.stdout.strip() or f"exit code {done.returncode}") if done.returncode else ""
        except OSError as error:
            failure = f"{command[0]} cannot be run: {error.strerror}"
        if failure:
            raise NetworkError(
                f"`{shlex.join(command)}` has failed: {failure}",
                remedy="This needs systemd, and root or sudo. Without --install, the command prints what an "
                "administrator must run.",
            )


def _working_directory(unit: Path) -> str:
    line = re.search(r"^WorkingDirectory=(.*)$", unit.read_text(encoding="utf-8", errors="replace"), re.MULTILINE)
    return line[1] if line else ""
