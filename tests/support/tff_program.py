"""TensorFlow Federated's own executor, as an oracle.

That program listens on all interfaces. So it runs in its own network namespace, if this user may create one. This
file runs beside it, and relays connections to it from a Unix socket in a private folder.
"""

from __future__ import annotations

import socket
import sys
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread

from bench.namespace import only_loopback
from hlf.osutil import child_process
from hlf.osutil.ports import free_ports

_OPTIONS = [("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_receive_message_length", -1)]


@contextmanager
def isolated_executor():
    """Run this thread's computations of TensorFlow Federated in an isolated executor during the block."""
    import grpc

    from fabric_fl.learning.tff.runtime import libraries

    tff = libraries().tff
    with ExitStack() as stack:
        path = Path(stack.enter_context(TemporaryDirectory())) / "executor"
        program = Path(tff.__file__).parent / "data" / "worker_binary"
        relay = [*only_loopback(), sys.executable, __file__, str(program), str(path)]
        stack.callback(child_process.end, child_process.start(relay, as_group=True))
        channel = grpc.insecure_channel(f"unix:{path}", _OPTIONS)  # Left open, because TFF's finalisers use it.
        grpc.channel_ready_future(channel).result(timeout=300)

        def remote_executor(cardinalities):
            executor = tff.framework.RemoteExecutor(tff.framework.RemoteExecutorGrpcStub(channel))
            executor.set_cardinalities({tff.CLIENTS: 0, **cardinalities})
            return executor

        context = tff.framework.SyncExecutionContext(
            tff.framework.ResourceManagingExecutorFactory(remote_executor),
            tff.backends.native.desugar_and_transform_to_native,
            transform_args=tff.tensorflow.transform_args,
            transform_result=tff.tensorflow.transform_result,
        )
        with tff.framework.get_context_stack().install(context):
            yield


def _copy(source, target):
    with suppress(OSError):
        while received := source.recv(1 << 16):
            target.sendall(received)
        target.shutdown(socket.SHUT_WR)


def _relay(program, path):
    (port,) = free_ports(1)
    executor = child_process.start([program, f"--port={port}"])
    listener = socket.create_server(path, family=socket.AF_UNIX)
    while executor.poll() is None:
        try:
            inner = socket.create_connection(("127.0.0.1", port))
        except ConnectionRefusedError:
            time.sleep(0.05)
            continue
        inner.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        outer, _ = listener.accept()
        Thread(target=_copy, args=(inner, outer), daemon=True).start()
        _copy(outer, inner)


if __name__ == "__main__":
    _relay(*sys.argv[1:])
