"""Tokens of SoftHSM, made with its own program."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

LIBRARY = "/usr/lib/softhsm/libsofthsm2.so"
LABEL, PIN = "fabric", "pin-of-the-test"

needs_softhsm = pytest.mark.skipif(
    not (shutil.which("softhsm2-util") and Path(LIBRARY).exists()), reason="Debian's softhsm2 is not installed"
)


def softhsm(settings: Path, *arguments: object) -> None:
    command = ["softhsm2-util", *map(str, arguments), "--pin", PIN]
    subprocess.run(command, env=os.environ | {"SOFTHSM2_CONF": str(settings)}, check=True, capture_output=True)


def new_token(folder: Path) -> Path:
    """Initialise a token in the subfolder `tokens`, and return the value for SOFTHSM2_CONF."""
    (folder / "tokens").mkdir()
    settings = folder / "softhsm2.conf"
    settings.write_text(f"directories.tokendir = {folder / 'tokens'}\n")
    softhsm(settings, "--init-token", "--free", "--label", LABEL, "--so-pin", "officer")
    return settings
