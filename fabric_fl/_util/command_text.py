"""Format `fabric-fl` commands for pasting into a shell.

Many commands import this module, so it loads no ledger code.
"""

from __future__ import annotations

import re
import shlex

from hlf.osutil.harmless_text import harmless

_WORD = re.compile(r"""(?:'[^']*'|"[^"]*"|\S)+""")


def command_line(*words: str) -> str:
    """Return a command that can be pasted into a shell, whatever its words contain."""
    return harmless(shlex.join(("fabric-fl", *words)), escape=_as_bytes)


def last_argument(text: str) -> tuple[str, ...]:
    """Return the words for a command's last argument: with `--` before it, if it would be taken for an option."""
    return ("--", text) if text.startswith("-") else (text,)


def with_options(command: str, options: str) -> str:
    """Return a command with further options, which are quoted already: at its end, or before any `--`."""
    end = next((word.start() - 1 for word in _WORD.finditer(command) if word[0] == "--"), len(command))
    return f"{command[:end]} {options}{command[end:]}" if options else command


def _as_bytes(character: str) -> str:
    """Interrupt a quoted word for a character that cannot be shown, and write it as `$'…'`, which bash and zsh read."""
    return "'$'" + "".join(f"\\x{byte:02x}" for byte in character.encode()) + "''"
