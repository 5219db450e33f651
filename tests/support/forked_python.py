"""Import large libraries once, and run each Python program in a fork of that process. `Shell.preload` uses this.

    forked_python.py serve SOCKET LIBRARY…
    forked_python.py run SOCKET PROGRAM ARGUMENT…

`serve` returns when the libraries are imported. Its server stays in the caller's process group, and must be killed with
it. `run` gives the program its folder, variables and standard streams, and exits with the program's status, or with
128 plus the number of the signal that killed it.
"""

import gc
import json
import os
import runpy
import socket
import sys
from importlib import import_module
from pathlib import Path

_STREAMS = [0, 1, 2]
_REQUEST_BYTES = 1 << 20


def serve(address, *libraries):
    for library in libraries:
        import_module(library)
    assert "fabric_fl" not in sys.modules, "Each program must import fabric-fl itself, as a user's does."
    gc.freeze()
    sys.stdout.flush()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(address)
        listener.listen()
        if os.fork():
            os._exit(0)
        client = _accept_in_a_fork(listener)
    with client:
        request, streams, _, _ = socket.recv_fds(client, _REQUEST_BYTES, len(_STREAMS))
        if program := os.fork():
            status = os.waitstatus_to_exitcode(os.waitpid(program, 0)[1])
            client.send(bytes([status if status >= 0 else 128 - status]))
            os._exit(0)
    _run_program(streams, **json.loads(request))


def _accept_in_a_fork(listener):
    """Return each client's connection in a new process. The server itself never returns."""
    while True:
        client, _ = listener.accept()
        if not os.fork():
            return client
        client.close()


def _run_program(streams, words, folder, variables):
    for received, standard in zip(streams, _STREAMS, strict=True):
        os.dup2(received, standard)
        os.close(received)
    os.chdir(folder)
    os.environ.update(variables)
    # Otherwise all forks would draw the same numbers. Python reseeds its own generator.
    for name in sys.modules.keys() & {"numpy.random", "torch"}:
        sys.modules[name].seed()
    sys.argv = words
    sys.path[0] = str(Path(words[0]).resolve().parent)
    runpy.run_path(words[0], run_name="__main__")


def run(address, *words):
    request = {"words": words, "folder": str(Path.cwd()), "variables": dict(os.environ)}
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as server:
        server.connect(address)
        socket.send_fds(server, [json.dumps(request).encode()], _STREAMS)
        (status,) = server.recv(1)
    sys.exit(status)


if __name__ == "__main__":
    {"serve": serve, "run": run}[sys.argv[1]](*sys.argv[2:])
