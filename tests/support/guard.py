"""End what a run of tests has started, also when the run itself was killed and could clean up nothing.

Everything that tests start inherits an environment variable of the run. A process of its own waits until the run is
gone, and then ends by their ids the processes that still carry the variable.
"""

from __future__ import annotations

import os
import secrets
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

VARIABLE = "STARTED_BY_TESTS"  # a name that is not kept from the processes of a network, as FABRIC_ is
_GRACE_S = 10.0


@contextmanager
def guarded() -> Iterator[str]:
    """Start the waiting process, and have it look after this process until the context ends."""
    run = secrets.token_hex(8)
    before = os.environ.get(VARIABLE)
    # started first, so that it does not carry the variable itself; a session of its own, so that Ctrl-C spares it
    guard = subprocess.Popen([sys.executable, __file__, run], stdin=subprocess.PIPE, start_new_session=True)
    os.environ[VARIABLE] = run
    try:
        yield run
    finally:
        if before is None:
            del os.environ[VARIABLE]
        else:
            os.environ[VARIABLE] = before
        guard.communicate(b"done")


def main() -> None:
    if sys.stdin.buffer.read() != b"done":  # the run's end of the pipe was closed for it
        from fabric_fl.network.orphans import end_marked

        end_marked(VARIABLE, sys.argv[1], _GRACE_S)


if __name__ == "__main__":
    main()
