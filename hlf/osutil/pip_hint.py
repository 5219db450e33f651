"""Build the pip or uv command that installs packages into the current Python environment."""

from __future__ import annotations

import importlib.machinery
import shlex
import subprocess
import sys


def package_command(*packages: str) -> str:
    """Return the shell command with which a user installs `packages`: names, or pip options such as `-r FILE`."""
    command = package_argv(*packages)
    return subprocess.list2cmdline(command) if sys.platform == "win32" else shlex.join(command)


def package_argv(*packages: str) -> tuple[str, ...]:
    """Return the argument list of the pip or uv command that installs packages into the current environment."""
    if importlib.machinery.PathFinder.find_spec("pip") is None:  # as in an environment that uv made
        return ("uv", "pip", "install", *packages, "--python", sys.executable)
    return (sys.executable, "-m", "pip", "install", *packages)
