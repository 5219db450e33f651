"""A call in a worker process behaves like a local one, and the worker never outlives its parent."""

import functools
import inspect
import logging
import multiprocessing
import os
import pickle
import platform
import resource
import signal
import subprocess
import sys
import threading
import traceback
import tracemalloc
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import numpy as np
import pytest

from fabric_fl.aggregation.errors import WorkerError
from fabric_fl.learning import DataError
from fabric_fl.sdk.callback import Callback
from fabric_fl.sdk.worker_settings import Settings
from fabric_fl.sdk.workers import Worker
from hlf.osutil.polling import poll_until
from hlf.osutil.portability import limit_memory


@pytest.fixture(scope="module")
def worker():
    with closing(Worker()) as started:
        yield started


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


def test_a_function_keeps_its_source_on_the_way_to_a_worker_and_back(worker):
    def outer():
        def inner():
            return "the inner line"

        return inspect.getsource(inner), inner

    source, returned = run(worker, outer)

    assert "the inner line" in source
    assert inspect.getsource(returned) == source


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


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has these settings")
def test_a_training_step_in_a_worker_reuses_the_memory_of_the_step_before():
    def new_pages():
        counts = []
        for _ in range(3):
            before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
            activations = [bytearray(2**20) for _ in range(30)]
            del activations
            counts.append(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
        return counts

    with closing(Worker()) as fresh:
        first, _, last = run(fresh, new_pages)

    assert last < first / 10


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has this scheduling policy")
def test_a_workers_threads_are_scheduled_as_a_batch_job_and_the_parent_is_not(request):
    request.addfinalizer(functools.partial(os.sched_setscheduler, 0, os.sched_getscheduler(0), os.sched_getparam(0)))
    os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))  # The tests themselves run as a batch job.

    with closing(Worker()) as fresh:
        policy = run(fresh, lambda: ThreadPoolExecutor().submit(os.sched_getscheduler, 0).result())

    assert (policy, os.sched_getscheduler(0)) == (os.SCHED_BATCH, os.SCHED_OTHER)


def test_code_in_a_worker_may_start_processes(worker):
    def start():
        with multiprocessing.Pool(1) as pool:
            return pool.apply(abs, (-2,))

    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".*multi-threaded")
        assert run(worker, start) == 2


@pytest.mark.usefixtures("_interruptible")
def test_ctrl_c_interrupts_the_call_and_the_worker_keeps_its_objects(worker):
    def wait_for_ever(begun):
        begun()
        poll_until(lambda: False, 0.01)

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

Worker().place(work).call("__call__", sys.argv[1] == "killed")
"""


@pytest.mark.parametrize("end", ["killed", "without close"])
def test_no_process_outlives_the_parent(end):
    with subprocess.Popen([sys.executable, "-c", PARENT, end], stdout=subprocess.PIPE, text=True) as parent:
        pids = parent.stdout.readline().split()
        if end == "killed":
            parent.kill()
    assert len(pids) >= 2
    assert poll_until(lambda: not any(map(is_running, pids)), 0.05, 60)


SCRIPT = """
import multiprocessing, pickle
from fabric_fl.sdk.workers import Worker

class Records:
    rows = 20

def count(records):
    return records.rows

def work():
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        return pickle.loads(pickle.dumps(Records())).rows, pool.apply(count, (Records(),))

print(*Worker().place(work).call("__call__"))
"""


def test_code_in_a_worker_may_pickle_a_class_of_the_script_and_pass_it_to_a_spawned_process():
    done = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=False, timeout=200)

    assert done.stdout == "20 20\n", done.stderr


def test_a_worker_gets_environment_variables_that_were_set_after_its_start(worker, monkeypatch):
    monkeypatch.setenv("OWN_SETTING", "on")
    worker.place(Settings())

    assert run(worker, os.getenv, "OWN_SETTING") == "on"
