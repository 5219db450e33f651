"""Run a command as a container's first process must: pass on SIGTERM, and reap what ended jobs leave behind."""

import os
import signal
import sys

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])  # An early signal waits until there is a child.
child = os.posix_spawnp(sys.argv[1], sys.argv[1:], os.environ, setsigmask=[])
signal.signal(signal.SIGTERM, lambda number, _: os.kill(child, number))
signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
while (ended := os.wait())[0] != child:
    pass
status = os.waitstatus_to_exitcode(ended[1])
sys.exit(status if status >= 0 else 128 - status)
