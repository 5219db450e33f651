"""Run TensorFlow Federated's executor in a child process that any thread can use and that ends with its parent.

TFF can start that process too. But then it outlives a killed program, is contacted through the HTTP proxy if one is
set, and works only from the thread that imported TFF.
"""

from __future__ import annotations

import atexit
import os
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc

from fabric_fl.learning.errors import LearningError
from fabric_fl.learning.tff.runtime import WORKER, end_workers, federated, libraries
from hlf.osutil import child_process
from hlf.osutil.portability import cores

_OPTIONS = [
    ("grpc.enable_http_proxy", 0),
    ("grpc.initial_reconnect_backoff_ms", 50),  # it listens some tenths of a second after its start
    ("grpc.max_reconnect_backoff_ms", 200),
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
]

_lock = threading.Lock()
_compiling = threading.Lock()
_worker: subprocess.Popen[bytes] | None = None
_stub: Any = None
_idle: list[Any] = []
"""Execution contexts that no thread is using. A context waits for each result before it starts another computation."""
_turns = threading.Semaphore(cores() + 1)  # That keeps all cores busy, and each further computation takes memory.
_running = 0


@contextmanager
def execution() -> Iterator[None]:
    """Run the calling thread's TensorFlow Federated computations in the executor process during the `with` block."""
    global _running  # noqa: PLW0603 -- one worker a process: each takes 93 MB
    with _turns:
        with _lock:
            context = _idle.pop() if _idle else _new_execution_context()
            _running += 1
        try:
            with federated("core.framework").get_context_stack().install(context):
                yield
        finally:
            with _lock:
                _running -= 1
                _idle.append(context)


def _new_execution_context() -> Any:
    framework, environment = federated("core.framework"), federated("core.environments.tensorflow")
    atexit.register(_stop_executor_process)
    return framework.SyncExecutionContext(
        framework.ResourceManagingExecutorFactory(_remote_executor),
        _compile_once,
        transform_args=environment.transform_args,
        transform_result=environment.transform_result,
    )


def end() -> None:
    """Stop TFF's executor process unless a thread is using it. The next computation starts a new one."""
    with _lock:
        if not _running:
            _stop_executor_process()
            end_workers()


def _compile_once(computation: Any) -> Any:
    """Compile a TFF computation under a lock, so that threads wait for one compilation instead of repeating it."""
    with _compiling:
        return _compiled_quietly(computation)


@lru_cache(maxsize=8)  # TFF's own cache of compiled computations serves only one execution context.
def _compiled_quietly(computation: Any) -> Any:
    """Compile a TensorFlow Federated computation without TensorFlow's messages about searching for devices.

    TensorFlow's graph optimizer (Grappler) is told that the only device is the CPU. Otherwise it would search each
    time, and report that on standard error. Compilations in other threads are not affected.
    """
    caller = federated("core.environments.tensorflow_backend.graph_optimizations")
    device = import_module("tensorflow.core.protobuf.device_properties_pb2").NamedDevice(
        name="/job:localhost/replica:0/task:0/device:CPU:0", properties={"type": "CPU", "num_cores": os.cpu_count()}
    )
    cluster = import_module("tensorflow.python.grappler.cluster").Cluster(devices=[device])
    usual, thread = caller.tf_optimizer, threading.get_ident()

    def optimize(*arguments: Any, **options: Any) -> Any:
        own = {"cluster": cluster} if threading.get_ident() == thread else {}
        return usual.OptimizeGraph(*arguments, **(own | options))

    caller.tf_optimizer = SimpleNamespace(OptimizeGraph=optimize)
    try:
        return federated("core.backends.native").desugar_and_transform_to_native(computation)
    finally:
        caller.tf_optimizer = usual


def _remote_executor(cardinalities: Any) -> Any:
    """Return a TFF executor connected to the executor process, starting that process if it is not running.

    TFF calls this before the first computation, and again after each that failed.
    """
    global _stub  # noqa: PLW0603
    framework, clients = federated("core.framework"), federated("core.impl.types.placements").CLIENTS
    with _lock:
        if _worker is None or _worker.poll() is not None:
            _stop_executor_process()
            _stub = framework.RemoteExecutorGrpcStub(_start_executor_process())
        executor = framework.RemoteExecutor(_stub)
    executor.set_cardinalities({clients: 0, **cardinalities})
    return executor


def _start_executor_process() -> grpc.Channel:
    """Start TFF's executor process on a free local port, and return a gRPC channel to it.

    Raises:
        LearningError: The process ended before it accepted a connection.
    """
    global _worker  # noqa: PLW0603
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    program = Path(libraries().tff.__file__).parent / "data" / WORKER
    command = [str(program), f"--port={port}", "--max_concurrent_computation_calls=-1"]
    _worker = child_process.start(command)
    channel = grpc.insecure_channel(f"127.0.0.1:{port}", _OPTIONS)
    ready = grpc.channel_ready_future(channel)
    while True:
        try:
            ready.result(timeout=1)
        except grpc.FutureTimeoutError:
            if (code := _worker.poll()) is not None:
                raise LearningError(
                    f"TensorFlow Federated's executor, {program}, ended with code {code} before it answered",
                    code="FL-LEARN-EXECUTOR",
                    remedy="Standard error has what it wrote. TFFTrainer(…, path='in-process') trains without it.",
                ) from None
        else:
            return channel


def _stop_executor_process() -> None:
    global _worker  # noqa: PLW0603
    if _worker is not None:
        child_process.end(_worker)
        _worker = None
