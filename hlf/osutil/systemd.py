"""Generate systemd unit files that start Python programs at boot."""

from __future__ import annotations

import hashlib
import os
import re
import sys
import unicodedata
from collections.abc import Sequence
from pathlib import Path

if sys.platform != "win32":
    import pwd


def unit(about: str, folder: Path, command: Sequence[str], *service: str, after: str = "network-online.target") -> str:
    """Return the text of a systemd unit file that runs a Python program in `folder`, as the user who owns the folder.

    Args:
        about: The unit's description.
        folder: The working directory, as an absolute path.
        command: The interpreter's arguments, such as `-m` and a module.
        service: Additional lines for the Service section.
        after: The units that must start before this one.

    Raises:
        ValueError: The folder or the command contains a line break.
    """
    if any(character in "".join((str(folder), sys.executable, *command)) for character in "\r\n"):
        raise ValueError("systemd reads no path with a line break")
    # systemd understands $$ in arguments, but not in the path of the program
    words = " ".join(quoted(word).replace("$", "$$") if _NEEDS_QUOTES & {*word} else word for word in command)
    lines = [
        "[Unit]",
        f"Description={_escape_setting_value(about, '.')}",
        "Wants=network-online.target",
        f"After={after}",
        "",
        "[Service]",
        f"User={_file_owner_name(folder)}",
        f"WorkingDirectory={_escape_setting_value(str(folder), '/')}",
        f"ExecStart=/usr/bin/env {quoted(sys.executable).replace('$', '$$')} {words}",
        "Restart=on-failure",
        "RestartSec=5",
        "# if the kernel kills one process for lack of memory, the others go on",
        "OOMPolicy=continue",
        *service,
    ]
    return "\n".join([*lines, "", "[Install]", "WantedBy=multi-user.target", ""])


_NEEDS_QUOTES = {*" \t\"'\\%$;"}
_LONGEST_NAME = 64


def quoted(word: str) -> str:
    """Return a command-line argument in double quotes, escaped for a systemd unit file."""
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    return f'"{escaped}"'


def unit_name(prefix: str, folder: Path) -> str:
    """Return the name of the systemd service for a folder, as `<prefix>-<folder name>-<hash of its path>.service`.

    The hash distinguishes the services of folders that have the same name.
    """
    letters = unicodedata.normalize("NFKD", folder.name).encode("ascii", "ignore").decode()
    digits = hashlib.sha256(os.fsencode(folder)).hexdigest()[:6]
    return "-".join([prefix, *re.findall("[A-Za-z0-9]+", letters[:_LONGEST_NAME]), digits]) + ".service"


def _escape_setting_value(value: str, end: str) -> str:
    """Return text escaped for use as the value of a setting in a systemd unit file.

    Each `%` is doubled. systemd joins the next line to a value that ends in a backslash, and drops trailing white
    space. To prevent both, `end` is appended to such a value. It should be harmless, such as "/" after a folder's path.
    """
    return value.replace("%", "%%") + (end if value.endswith(("\\", " ", "\t")) else "")


def _file_owner_name(path: Path) -> str:
    number = path.stat().st_uid
    try:
        return pwd.getpwuid(number).pw_name
    except KeyError:  # a user of a directory service that does not answer
        return str(number)
