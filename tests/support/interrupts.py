"""Press Ctrl-C in the middle of a round that would never end."""

import signal
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import numpy as np
import pytest
from network_in_memory import temporary_network

from fl_chaincode.records import Reveal
from hlf.osutil.polling import poll_until

X = np.random.default_rng(0).normal(size=(2000, 8)).astype(np.float32)
DATA = X, X[:, :1]
LONG = {"learning_rate": 1e-6, "epochs": 1000, "batch_size": 16}


def is_running(function):
    """Return whether any thread is inside a function of this name."""
    frames = (frame for top in sys._current_frames().values() for frame, _ in traceback.walk_stack(top))
    return any(frame.f_code.co_name == function for frame in frames)


@contextmanager
def ctrl_c_when(condition):
    """Interrupt the block as soon as the condition holds, and require that it raises KeyboardInterrupt."""
    has_ended = threading.Event()

    def press():
        has_held = poll_until(lambda: has_ended.is_set() or condition(), 0.05, 300)
        if not has_ended.is_set():
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        return has_held

    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with ThreadPoolExecutor(1) as user, pytest.raises(KeyboardInterrupt):  # noqa: PT012
            pressed = user.submit(press)
            try:
                yield
            finally:
                has_ended.set()
    finally:
        signal.signal(signal.SIGINT, before)
    assert pressed.result(), "the condition never held"


def require_nothing_kept(me):
    """A round that had gone on to its end would have left its update."""
    assert not any(me.private.glob("long/*/update.*"))
    assert not any(me.ledger.records(Reveal, {"task": "long"}))


def check_ctrl_c(model, function, *, has_noise=False, options=None, **fields):
    """Interrupt a simulation inside `function`, and the same call again, which must have begun the round anew."""
    with temporary_network(["North"]) as network:
        if has_noise:
            network.declare("care", {"North": DATA}, epsilon=8, delta=1e-5)
            fields |= {"purpose": "care", "privacy": {"epsilon": 8, "delta": 1e-5}}
        network["North"].create_task("long", model, **{"rounds": 1, "training": LONG} | fields)
        for _ in range(2):
            with ctrl_c_when(lambda: is_running("_train_locally") and is_running(function)):
                network.train("long", {"North": DATA}, **options or {})
            require_nothing_kept(network["North"])
            assert poll_until(lambda: not is_running(function), 0.05, 60)
