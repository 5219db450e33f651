"""A call in a worker process behaves like a local one, and the worker never outlives its parent."""

import ctypes
import functools
import logging
import multiprocessing
import os
import pickle
import signal
import subprocess
import sys
import threading
import traceback
import tracemalloc
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import numpy as np
import pytest

from fabric_fl.aggregation import WorkerError
from fabric_fl.learning import DataError
from fabric_fl.sdk.callback import Callback
from fabric_fl.sdk.worker_trainer import start_workers
from fabric_fl.sdk.workers import Worker
from hlf.osutil.polling import poll_until
from hlf.osutil.portability import limit_memory


@contextmanager
def pair(*shared):
    with ExitStack() as resources:
        yield [resources.enter_context(closing(worker)) for worker in Worker.several(2, 1, shared)]


@pytest.fixture(scope="module", params=[(), ("numpy.random",)], ids=["new", "forked"])
def worker(request):
    with pair(*request.param) as started:
        yield started[0]


def run(worker, function, *arguments):
    return worker.place(function).call("__call__", *arguments)


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def test_an_object_keeps_its_state_in_the_worker_until_it_is_released(worker):
    original = [3]
    remote = worker.place(original)
    remote.call("extend", [1, 2])
    remote.call("sort", reverse=True)
    assert (remote.call("copy"), original) == ([3, 2, 1], [3])
    remote.release()
    with pytest.raises(WorkerError):
        remote.call("copy")


def test_large_arrays_arrive_whole_and_as_copies(worker):
    numbers = np.random.default_rng(0).random((701, 501))
    frozen = numbers[:400].copy()
    frozen.flags.writeable = False
    arrays = [numbers, np.asfortranarray(numbers), numbers[::2, ::-1], frozen, np.arange(2**17), np.arange(3), numbers]

    def inspect(given):
        arrays[0] += 1
        return arrays, given, arrays[0] is arrays[-1]

    placed, given, is_shared = run(worker, inspect, arrays[1:])

    np.testing.assert_equal(placed, [numbers + 1, *arrays[1:-1], numbers + 1])
    np.testing.assert_equal(given, arrays[1:])
    assert is_shared


def test_neither_process_needs_a_second_copy_of_a_large_array(worker):
    array = np.ones(2**23)
    run(worker, tracemalloc.start)
    tracemalloc.start()
    try:
        remote = worker.place(array)
        here, there = tracemalloc.get_traced_memory()[1], run(worker, tracemalloc.get_traced_memory)[1]
    finally:
        tracemalloc.stop()
        run(worker, tracemalloc.stop)

    assert remote.call("sum") == len(array)
    assert (here < 0.2 * array.nbytes, there < 1.2 * array.nbytes) == (True, True)


def test_an_array_that_does_not_fit_into_the_worker_is_an_error():
    with closing(Worker()) as worker:
        run(worker, limit_memory, 1)
        with pytest.raises(WorkerError, match="signal 9"):
            worker.place(np.zeros(2**25))


def test_two_workers_run_at_the_same_time_and_call_back(worker):
    both = threading.Barrier(2)
    with closing(Worker()) as other, ThreadPoolExecutor(2) as threads:
        places = threads.map(lambda each: run(each, lambda wait: wait(60), Callback(both.wait)), (worker, other))
        assert sorted(places) == [0, 1]


def test_an_error_keeps_its_class_code_notes_cause_and_traceback(worker):
    def read():
        try:
            {}["age"]
        except KeyError as error:
            raise DataError("no age", code="FL-DATA-SHAPE", remedy="Add it.") from error

    with pytest.raises(DataError) as caught:
        run(worker, read)
    error = caught.value
    assert (str(error), error.remedy, error.__notes__) == ("FL-DATA-SHAPE: no age", "Add it.", ["Add it."])
    assert repr(error.__cause__) == "KeyError('age')"
    assert traceback.extract_tb(error.__traceback__)[-1].name == "read"


def test_an_error_of_the_users_own_class_is_caught_as_that_class(worker):
    class OwnError(Exception):
        def __init__(self, *, rows):
            super().__init__(f"{rows} rows")

    def fail():
        raise OwnError(rows=3)

    with pytest.raises(OwnError, match="3 rows"):
        run(worker, fail)


def test_an_error_that_cannot_be_pickled_arrives_as_text(worker):
    def fail():
        raise ValueError("locked", threading.Lock())

    with pytest.raises(RuntimeError, match=r"ValueError: \('locked'"):
        run(worker, fail)


def test_a_callbacks_error_is_raised_in_the_worker(worker):
    with pytest.raises(ZeroDivisionError):
        run(worker, lambda divide: divide(0), Callback(lambda by: 1 / by))


def test_the_parents_filters_decide_about_a_warning(worker):
    def warn():
        warnings.warn("old", DeprecationWarning, stacklevel=1)
        return 1

    with pytest.warns(DeprecationWarning, match="old") as caught:
        run(worker, warn)
    assert caught[0].filename == __file__
    with pytest.raises(DeprecationWarning):
        run(worker, warn)
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", module=__name__)
        assert run(worker, warn) == 1


def test_log_records_follow_the_parents_levels_and_printed_text_arrives(worker, caplog, capsys):
    def report():
        logging.getLogger("own").info("%d rows", 3)
        print("done")

    run(worker, report)
    with caplog.at_level(logging.INFO, "own"):
        run(worker, report)
    assert caplog.record_tuples == [("own", logging.INFO, "3 rows")]
    assert capsys.readouterr().out == "done\ndone\n"


def test_an_object_that_cannot_be_pickled_is_rejected(worker):
    with pytest.raises(pickle.PicklingError, match="generator"):
        worker.place(number for number in range(3))


def test_an_array_that_is_mapped_from_a_file_is_not_copied(worker, tmp_path):
    np.save(tmp_path / "x.npy", np.zeros(9))
    with pytest.raises(pickle.PicklingError, match="mapped from a file"):
        worker.place({"x": np.asarray(np.load(tmp_path / "x.npy", mmap_mode="r"))[2:]})


def test_the_copies_of_a_cached_function_share_one_cache(worker):
    build = functools.cache(lambda: os.urandom(8))
    assert run(worker, build) == run(worker, build)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has this scheduling policy")
def test_a_workers_threads_are_scheduled_as_a_batch_job_and_the_parent_is_not(worker):
    policy = run(worker, lambda: ThreadPoolExecutor().submit(os.sched_getscheduler, 0).result())

    assert (policy, os.sched_getscheduler(0)) == (os.SCHED_BATCH, os.SCHED_OTHER)


def test_code_in_a_worker_may_start_processes(worker):
    def start():
        with multiprocessing.Pool(1) as pool:
            return pool.apply(abs, (-2,))

    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".*multi-threaded")
        assert run(worker, start) == 2


def test_ctrl_c_interrupts_the_call_and_the_worker_keeps_its_objects(worker, request):
    def wait_for_ever(begun):
        begun()
        poll_until(lambda: False, 0.01)

    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # A shell's background jobs ignore it.
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, before))
    kept, main = worker.place([1]), threading.get_ident()
    with pytest.raises(KeyboardInterrupt):
        run(worker, wait_for_ever, Callback(lambda: signal.pthread_kill(main, signal.SIGINT)))
    assert kept.call("copy") == [1]


def test_a_dead_worker_is_reported_and_replaced():
    with closing(Worker()) as worker:
        with pytest.raises(WorkerError, match="by signal 9"):
            run(worker, lambda: os.kill(os.getpid(), signal.SIGKILL))
        pid = run(worker, os.getpid)
    assert not is_running(pid)
    with pytest.raises(WorkerError, match="ended with their network"):
        worker.place(1)


forks = pytest.mark.skipif(sys.platform != "linux", reason="workers are forked only on Linux")


@forks
def test_forks_share_one_import_but_not_their_random_numbers(tmp_path, monkeypatch):
    (tmp_path / "library.py").write_text("import os, numpy.random\nPID = os.getpid()")
    monkeypatch.syspath_prepend(tmp_path)
    with pair("library") as workers:
        seen = [run(each, lambda: (sys.modules["library"].PID, os.getpid(), np.random.random())) for each in workers]
    importers, pids, numbers = map(set, zip(*seen, strict=True))

    assert (len(importers), len(pids), len(numbers)) == (1, 2, 2)
    assert [pid for pid in (*importers, *pids) if Path(f"/proc/{pid}").exists()] == []


@forks
def test_a_dead_fork_is_reported_and_replaced_and_the_other_keeps_its_objects():
    with pair("json") as (first, second):
        kept = second.place([1])
        with pytest.raises(WorkerError, match="with status 3"):
            run(first, os._exit, 3)
        assert (run(first, abs, -2), kept.call("copy")) == (2, [1])


@forks
def test_the_death_of_the_fork_server_is_reported_and_its_workers_are_replaced():
    with pair("json") as (first, second):
        pids = [run(each, os.getpid) for each in (first, second)]
        with pytest.raises(WorkerError, match="by signal 9"):
            run(first, lambda: os.kill(os.getppid(), signal.SIGKILL) or threading.Event().wait())
        assert [run(each, abs, -2) for each in (first, second)] == [2, 2]
        assert poll_until(lambda: not any(map(is_running, pids)), 0.05, 60)


@forks
def test_a_fork_that_holds_the_interpreter_lock_ends_when_the_fork_server_dies():
    def kill_and_hold():
        library = ctypes.PyDLL(None)  # Its calls keep the lock, so the worker's own watcher cannot run.
        library.kill(os.getppid(), signal.SIGKILL)
        library.sleep(60)

    with pair("json") as (first, _):
        pid = run(first, os.getpid)
        with pytest.raises(WorkerError):
            run(first, kill_and_hold)
    assert poll_until(lambda: not is_running(pid), 0.05, 30)


@forks
def test_the_shared_import_shows_nothing_and_adds_no_handler(tmp_path, monkeypatch, capfd):
    (tmp_path / "noisy.py").write_text("import logging, warnings\nlogging.error('old')\nwarnings.warn('old')")
    monkeypatch.syspath_prepend(tmp_path)
    with pair("noisy") as (first, _):
        assert run(first, lambda: ("noisy" in sys.modules, len(logging.root.handlers))) == (True, 1)
    assert capfd.readouterr().err == ""


@forks
@pytest.mark.parametrize(
    ("loaded", "is_forked"), [(["tensorflow"], True), (["tensorflow", "torch"], False), (["keras"], False)]
)
def test_workers_are_forked_for_tensorflow_without_pytorch(loaded, is_forked, monkeypatch):
    monkeypatch.setattr("fabric_fl.sdk.worker_trainer._LIBRARIES", dict.fromkeys(loaded, ("json",)))
    for library in loaded:
        monkeypatch.setitem(sys.modules, library, sys)
    with ExitStack() as resources:
        first, _ = (resources.enter_context(closing(worker)) for worker in start_workers(2, 1))
        assert (run(first, os.getppid) != os.getpid()) == is_forked


ENDLESS = """
import os, subprocess

child = subprocess.Popen(["sleep", "120"])
print(os.getpid(), child.pid, flush=True)
child.wait()
"""
IMPORTING = """
import sys
from fabric_fl.sdk.workers import Worker

workers = Worker.several(2, 1, ["endless"])
workers[0].preload("json")
sys.stdin.read()
for worker in workers:
    worker.close()
"""


@forks
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_fork_server_ends_with_its_parent_in_the_middle_of_an_import(is_killed, tmp_path):
    (tmp_path / "endless.py").write_text(ENDLESS)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", IMPORTING], cwd=tmp_path, **pipes) as parent:
        server, child = map(int, parent.stdout.readline().split())
        if is_killed:
            parent.kill()
    assert poll_until(lambda: not is_running(server) and not is_running(child), 0.05, 60)


PARENT = """
import os, subprocess, sys, threading
from fabric_fl.sdk.workers import Worker

def work(wait):
    global child
    child = subprocess.Popen(["sleep", "600"])
    siblings = open(f"/proc/{os.getppid()}/task/{os.getppid()}/children")
    with siblings:
        print(child.pid, os.getppid(), siblings.read(), flush=True)
    if wait:
        threading.Event().wait()

Worker.several(2, 1, sys.argv[2:])[0].place(work).call("__call__", sys.argv[1] == "killed")
"""


@pytest.mark.parametrize("end", ["killed", "without close"])
@pytest.mark.parametrize("shared", [[], ["json"]], ids=["new", "forked"])
def test_no_process_outlives_the_parent(end, shared):
    with subprocess.Popen([sys.executable, "-c", PARENT, end, *shared], stdout=subprocess.PIPE, text=True) as parent:
        pids = parent.stdout.readline().split()
        if end == "killed":
            parent.kill()
    assert len(pids) >= 2
    assert poll_until(lambda: not any(map(is_running, pids)), 0.05, 60)
