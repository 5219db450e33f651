"""A server's process ends cleanly while its threads are in compiled libraries."""

import subprocess
import sys

# The thread stays inside `sign`, as a busy one is now and then. At Python's usual exit, this program crashes.
SIGNING = """
import atexit, threading
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from fabric_fl.cli.support.ending import exit_before_threads

class Endless(ec.ECDSA):
    @property
    def algorithm(self):
        while True:
            is_signing.set()

is_signing, key = threading.Event(), ec.generate_private_key(ec.SECP256R1())
threading.Thread(target=key.sign, args=(b"a request", Endless(hashes.SHA256())), daemon=True).start()
is_signing.wait()
atexit.register(print, "cleaned up")
exit_before_threads()
"""


def test_exit_handlers_run_and_signing_threads_cause_no_crash():
    done = subprocess.run([sys.executable, "-c", SIGNING], capture_output=True, text=True, check=False)

    assert (done.returncode, done.stdout, done.stderr) == (0, "cleaned up\n", "")
