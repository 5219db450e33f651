"""Write a desktop launcher for the web interface, and save its address as the default for `fabric-fl login`."""

from __future__ import annotations

import html
import os
import re
import sys
from pathlib import Path
from urllib.parse import urlsplit

from fabric_fl.errors import FabricFLError
from hlf.osutil.atomic_write import PRIVATE, write_atomically

_ADDRESS = "address"


def remember_address(profile: Path, public: str, local: str) -> None:
    """Save the web interface's address for `fabric-fl login`, if it is known.

    Args:
        profile: The organisation's folder.
        public: The public URL of the web interface; "" if it has none.
        local: The URL on this machine; "" if the interface also serves other machines.
    """
    if public or local:
        # Passkeys work for the host name localhost, but not for an IP address.
        address = public or f"http://localhost:{urlsplit(local).port}"
        write_atomically(profile / "coordinator" / _ADDRESS, address, mode=PRIVATE)


def saved_address(profile: Path) -> str:
    """Return the saved address of the web interface that was last started with this profile."""
    try:
        return (profile / "coordinator" / _ADDRESS).read_text(encoding="utf-8")
    except FileNotFoundError as error:
        message = "no web interface was started with this profile"
        remedy = "Name its address, such as https://fl.hospital.example. `fabric-fl web serve` starts one here."
        raise FabricFLError(message, code="FL-LOGIN-ADDRESS", remedy=remedy) from error


def forwarding_file(profile: Path, link: str) -> str:
    """Return the address of a private file that forwards a browser to a log-in link.

    Every user of the computer can read a browser's arguments, so the link itself must not be passed as an argument.
    """
    file = profile.absolute() / "coordinator" / "login.html"
    file.parent.mkdir(mode=0o700, exist_ok=True)
    write_atomically(file, f'<meta http-equiv="refresh" content="0;url={html.escape(link)}">\n', mode=PRIVATE)
    return file.as_uri()


def write_icon(msp_id: str, profile: Path, url: str | None, ca: Path | None) -> Path:
    """Write a freedesktop.org desktop entry that logs in and opens the web interface, and return its path.

    References:
        https://specifications.freedesktop.org/desktop-entry-spec/latest/
    """
    data = os.environ.get("XDG_DATA_HOME")
    folder = (Path(data) if data else Path.home() / ".local" / "share") / "applications"
    words = [
        sys.executable,
        "-m",
        "fabric_fl.cli",
        "login",
        *([url] if url else []),
        "--open",
        "--profile",
        str(profile),
    ]
    words += ["--ca", str(ca.absolute())] if ca else []
    quoted = " ".join('"' + re.sub(r'(["`$\\])', r"\\\1", word).replace("%", "%%") + '"' for word in words)
    quoted = quoted.replace("\\", "\\\\").replace("\n", "\\n")  # desktops unescape the value, and then its arguments
    lines = ["[Desktop Entry]", "Type=Application", f"Name=fabric-fl, {msp_id}", f"Exec={quoted}", "Terminal=false"]
    folder.mkdir(parents=True, exist_ok=True)
    file = folder / f"fabric-fl-{msp_id}.desktop"
    write_atomically(file, "\n".join([*lines, "Categories=Science;", ""]))
    return file
