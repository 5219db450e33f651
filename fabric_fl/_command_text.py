"""Format `fabric-fl` commands for pasting into a shell.

Many commands import this module, so it loads no ledger code.
"""

from __future__ import annotations

import shlex


def command_line(*words: str) -> str:
    """Return a command that can be pasted into a shell, whatever its words contain."""
    return shlex.join(("fabric-fl", *words))
