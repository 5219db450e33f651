"""Loaded by each Python process of a `WatchedMachine`, to note what is too brief to be seen from outside."""

import gc
import os
import secrets
import sys
import traceback
from contextlib import suppress
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from file_modes import READ, is_open_to_others

NOTES = Path(os.environ["WATCHED_NOTES"])
SECRET_BYTES = 24  # Shorter random values are names.
NONCES = {"create_nonce", "new_nonce"}  # These are sent with a transaction and with an update.
DIR_FD = {"os.remove": 1, "os.rename": 2, "os.chmod": 2}
"""For each call after which a file may be out of sight, the position of its argument `dir_fd`."""
PORT_CHECKS = ("_can_listen", "_check_free")  # They listen for an instant, and accept no connection.
token_bytes = secrets.token_bytes
generate_key = X25519PrivateKey.generate


def note(kind, content):
    (NOTES / f"{kind}-{os.urandom(8).hex()}").write_bytes(content)


def on_event(event, arguments):
    if event == "socket.bind" and sys._getframe(1).f_code.co_name in PORT_CHECKS:
        note("check", str(os.fstat(arguments[0].fileno()).st_ino).encode())
    elif event in DIR_FD:
        name, dir_fd = arguments[0], arguments[DIR_FD[event]]
        name = f"/proc/self/fd/{name}" if isinstance(name, int) else os.fsdecode(name)
        with suppress(OSError):
            path = Path(f"/proc/self/fd/{dir_fd}" if dir_fd >= 0 else "", name).resolve()
            if path.parent.name != "__pycache__" and path.is_file() and is_open_to_others(path, READ, NOTES.parent):
                note("file", bytes(path) + b"\0" + path.read_bytes())


def noted_token(nbytes=None):
    token = token_bytes(nbytes)
    callers = {frame.f_code.co_name for frame, _ in traceback.walk_stack(sys._getframe())}
    if len(token) >= SECRET_BYTES and not callers & NONCES:
        note("secret", token)
    return token


def noted_key():
    key = generate_key()
    note("secret", key.private_bytes_raw())
    return key


# Collect garbage less often. .ci/sitecustomize.py cannot arrange that, because Python loads this file in its place.
gc.set_threshold(50_000, 20, 20)
sys.addaudithook(on_event)
secrets.token_bytes = noted_token
X25519PrivateKey.generate = noted_key
