"""Commands for people to paste. Many commands import this module, so it loads nothing of the ledger."""

from __future__ import annotations

import shlex


def command_line(*words: str) -> str:
    """Return a command that can be pasted into a shell, whatever its words contain."""
    return shlex.join(("fabric-fl", *words))
