"""Build the pip or uv command that installs packages into the current Python environment."""

from __future__ import annotations

import importlib.machinery
import shlex
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path


def package_command(*packages: str) -> str:
    """Return the shell command with which a user installs `packages`: names, or pip options such as `-r FILE`."""
    return shell_command(package_argv(*packages))


def shell_command(command: Sequence[str]) -> str:
    """Return an argument list as a line for this system's shell."""
    return subprocess.list2cmdline(command) if sys.platform == "win32" else shlex.join(command)


def has_pip() -> bool:
    """Return whether the current environment has pip. One that uv made does not."""
    return importlib.machinery.PathFinder.find_spec("pip") is not None


def package_argv(*packages: str) -> tuple[str, ...]:
    """Return the argument list of the pip or uv command that installs packages into the current environment.

    A path among `packages` must be absolute.
    """
    if not has_pip():
        # uv would apply the overrides of any pyproject.toml above its directory. `--no-config` would also drop the
        # user's own settings, such as a package index.
        return ("uv", "pip", "install", *packages, "--python", sys.executable, "--directory", Path(sys.prefix).anchor)
    return (sys.executable, "-m", "pip", "install", *packages)
