"""Start one benchmark run in a child process, and measure the time and the memory of all its processes."""

from __future__ import annotations

import ctypes
import json
import os
import select
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import IO, Any

from bench import usage
from bench.child import python_path
from bench.fashion.runs import Run
from bench.namespace import only_loopback
from bench.results import ROOT

_PR_SET_CHILD_SUBREAPER = 36
_SAMPLE_S = 1.0
_SAMPLING_SHARE = 0.02  # Memory is read less often if that would take more than this share of a core.
_GRACE_S = 15.0
_ALL_FRAMEWORKS = {"TF_CPP_MIN_LOG_LEVEL": "3", "TF_ENABLE_ONEDNN_OPTS": "1", "no_proxy": "localhost,127.0.0.1"}
_OFFLINE_FLOWER = {
    "FLWR_TELEMETRY_ENABLED": "0",
    "FLWR_DISABLE_UPDATE_CHECK": "1",
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # On any system, this keeps Ray on the loopback address.
}
_PREPARE = "from bench.fashion.job import save_first_weights; save_first_weights()"


def measure(run: Run, flower_python: str | None, limit_s: float) -> dict[str, Any]:
    """Run one Fashion-MNIST training in a child process; return its time, CPU time, peak memory and accuracies.

    Args:
        run: The settings of the training, which is timed until its last model is complete.
        flower_python: Path of a Python interpreter that has Flower and the run's library installed.
        limit_s: After so many seconds, the run's processes are killed, and the benchmark ends.
    """
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1)  # A network's daemons then stay among our descendants.
    with tempfile.TemporaryDirectory(prefix="fashion-") as temporary, tempfile.TemporaryFile("w+") as log:
        folder = Path(temporary)
        (folder / "bench").symlink_to(ROOT / "bench")  # The child finds nothing else of this checkout here.
        python, environment = [sys.executable], {**os.environ, **_ALL_FRAMEWORKS, **run.to_environment()}
        environment.pop("PYTHONDONTWRITEBYTECODE", None)  # Installed packages have their bytecode.
        if run.needs_flower:
            # Without this file, Ray asks cloud providers' metadata addresses where it runs, even with statistics off.
            (folder / "ray_bootstrap_config.yaml").write_text("provider: {type: local}\n")
            python = [*only_loopback(is_required=True), str(flower_python)]
            environment |= {**_OFFLINE_FLOWER, "HOME": temporary}
        elif run.is_deployed:
            python = [*only_loopback(is_required=True), *python]
            environment |= _OFFLINE_FLOWER
        elif run.program == "tff":  # Its executor listens on all interfaces.
            python = [*only_loopback(), *python]
        if run.program.startswith("flower") or run.is_deployed:
            subprocess.run([*python, "-c", _PREPARE], cwd=folder, env=environment, check=True, timeout=limit_s)
        if run.program in ("flower-app", "own-pytorch"):  # That environment may have fabric-fl from another checkout.
            environment |= python_path(ROOT)
        command = [*python, "-m", "bench.fashion.job"]
        child = subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=log, text=True)
        began, timer = time.monotonic(), threading.Timer(limit_s, _kill_descendants)
        timer.start()
        try:
            assert child.stdout is not None
            return _follow(child.stdout)
        except json.JSONDecodeError:
            log.seek(0)
            what = "failed" if time.monotonic() - began < limit_s else f"took longer than --limit, {limit_s:g} s"
            raise SystemExit(f"{log.read()[-6000:]}\nThe run {run.key} {what}. The others are saved.") from None
        except BaseException:
            child.send_signal(signal.SIGINT)
            raise
        finally:
            timer.cancel()
            _end(child)


def has_usual_garbage_collection(python: str) -> bool:
    """Return whether a Python starts with the default thresholds of its garbage collector.

    Keras's `fit` leaves a copy of its arrays as garbage, so these thresholds decide how much memory a run needs.
    """
    program = ["-c", "import gc; print(gc.get_threshold())"]
    return subprocess.check_output([python, *program]) == subprocess.check_output([python, "-S", *program])


def _follow(answers: IO[str]) -> dict[str, Any]:
    """Wait until a benchmark's child process has finished training; return its time, peak memory and own results.

    `answers` is the child's stdout. The measurement ends as soon as the child writes to it, and the two lines of JSON
    that it writes are merged into the returned dict.
    """
    began, own, busy, memory = time.monotonic(), _processor_seconds(), _busy_seconds(), 0
    pause = _SAMPLE_S
    while not select.select([answers], [], [], pause)[0]:
        before = time.process_time()
        memory = max(memory, usage.current_memory(*_descendants()))
        pause = max(_SAMPLE_S, (time.process_time() - before) / _SAMPLING_SHARE)
    seconds, own, busy = time.monotonic() - began, _processor_seconds() - own, _busy_seconds() - busy
    measured = {
        "seconds": round(seconds, 1),
        "processor_seconds": round(own, 1),
        "other_processor_seconds": round(max(0.0, busy - own), 1),
        "megabytes": round(max(memory, usage.current_memory(*_descendants())) / 1e6),
    }
    return measured | json.loads(answers.readline()) | json.loads(answers.readline())


def _descendants() -> set[int]:
    """Return the IDs of all processes that descend from this one."""
    return usage.family(os.getpid()).keys() - {os.getpid()}


def _processor_seconds() -> float:
    """Return the CPU seconds that this process's descendants have used."""
    return usage.processor_seconds(os.getpid()) - time.process_time()


def _busy_seconds() -> float:
    """Return the CPU seconds that all processes of this computer have used since it was started."""
    user, nice, system = map(int, Path("/proc/stat").read_text().split()[1:4])
    return (user + nice + system) / os.sysconf("SC_CLK_TCK")


def _kill_descendants() -> None:
    for pid in _descendants():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def _end(child: subprocess.Popen[str]) -> None:
    """Wait up to 15 seconds for the child process to exit, then kill all remaining descendants of this process."""
    with suppress(subprocess.TimeoutExpired):
        child.wait(_GRACE_S)
    _kill_descendants()
    child.communicate()
    with suppress(ChildProcessError):
        while True:
            os.wait()
