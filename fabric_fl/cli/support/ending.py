"""End a server's process although its background threads still run."""

from __future__ import annotations

import atexit
import os
import sys
from typing import NoReturn


def exit_before_threads() -> NoReturn:
    """Run the exit handlers, and end the process with the status 0 without shutting the interpreter down.

    That shutdown ends each daemon thread when it next asks for Python's lock. If the thread is in a compiled library
    then, as when it signs a request, the process crashes. Waiting for the threads could take minutes during an outage.
    """
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(0)
