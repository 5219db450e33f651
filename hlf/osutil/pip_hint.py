"""How a person adds a package to the environment that runs."""

from __future__ import annotations

import importlib.machinery
import shlex
import subprocess
import sys


def package_command(*packages: str) -> str:
    """Return the command that adds packages to the environment that runs, as a person types it.

    Args:
        packages: Their names, or pip's options that name them.
    """
    command = package_words(*packages)
    return subprocess.list2cmdline(command) if sys.platform == "win32" else shlex.join(command)


def package_words(*packages: str) -> tuple[str, ...]:
    """Return the same command as a program and its arguments."""
    if importlib.machinery.PathFinder.find_spec("pip") is None:  # as in an environment that uv made
        return ("uv", "pip", "install", *packages, "--python", sys.executable)
    return (sys.executable, "-m", "pip", "install", *packages)
