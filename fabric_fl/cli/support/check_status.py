"""The exit codes of commands that check something: 1 means only that the check has failed."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager

import click

from fabric_fl.cli.support.lazy import handle_errors

_FAILED = 4  # the exit code if the check could not be made
_INTERRUPTED = 130


@contextmanager
def reserving_status_1() -> Iterator[None]:
    """Turn errors in a command that checks into exit codes other than 1, which scripts take to mean a failed check."""
    try:
        with handle_errors(_FAILED):
            yield
    except click.UsageError:
        raise
    except KeyboardInterrupt:
        sys.exit(_INTERRUPTED)
    except Exception:  # noqa: BLE001 -- Python itself would exit with 1
        traceback.print_exc()
        sys.exit(_FAILED)
