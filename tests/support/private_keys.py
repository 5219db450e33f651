"""Look for an organisation's secrets from inside a container."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

# The images' own files are left out, and so is /proc, which would show only the container in an engine.
_SEARCH = """
import os, re, sys
wanted = [bytes.fromhex(each) for each in sys.argv[1:]]
tops = set(os.listdir("/")) - {"bin", "dev", "lib", "lib64", "opt", "proc", "sbin", "sys", "usr"}
for file in (os.path.join(folder, name) for top in tops for folder, _, names in os.walk("/" + top) for name in names):
    if os.path.isfile(file) and os.access(file, os.R_OK):
        content = open(file, "rb").read()
        if any(secret in content for secret in wanted):
            print(re.sub(r"/[.][.]\\w+", "", file))  # The kubelet keeps a Secret's files in a hidden folder.
"""


def secrets_seen(execute: Callable[..., str], private: Path, profile: Path) -> set[str]:
    """Return a container's files with any private key, the registrar's secret, or a file of the private folder.

    Args:
        execute: Runs a command in the container, and returns its output.
        private: The organisation's private folder, outside the container.
        profile: The folder with its connection.json.
    """
    authorities = json.loads((profile / "connection.json").read_text())["certificateAuthorities"].values()
    registrar = [entry["enrollSecret"].encode() for each in authorities for entry in each.get("registrar", ())]
    journals = [file.read_bytes() for file in private.rglob("*.json") if 40 < file.stat().st_size < 2000]
    assert registrar
    assert journals
    wanted = [b"PRIVATE KEY-----", *registrar, *journals]
    return set(execute("python", "-c", _SEARCH, *(secret.hex() for secret in wanted)).splitlines())
