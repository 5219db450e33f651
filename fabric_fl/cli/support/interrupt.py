"""End a job's command after Ctrl-C with a sentence instead of a traceback."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from fabric_fl.cli.support import terminal


@contextmanager
def interruptible(work: str | None) -> Iterator[None]:
    """Exit with 130 if a block is interrupted, and say that the same command continues `work`, unless that is None."""
    try:
        yield
    except KeyboardInterrupt:
        terminal.echo(
            "\nStopped." + (f" Nothing is lost: the same command continues {work}." if work else ""), err=True
        )
        sys.exit(130)
