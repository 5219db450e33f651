"""Benchmark the CPU time and memory that the web interface needs to serve many users while a task is training.

Processor time is measured, not how long rounds last: everything shares one machine here, and a round gets longer by no
more than what the page takes.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.child import Child
from bench.results import Result
from bench.rounds import WARM_UP, organisations
from bench.usage import peak_memory, processor_seconds
from bench.workload import SIZES

READERS = 200
_SIZE = "10 MB"
_SERVE = "import sys; from fabric_fl.cli import main; main(sys.argv[1:])"


def measure() -> list[Result]:
    """Benchmark the CPU time and memory that the web interface uses for many readers while a task trains."""
    (size,) = (size for size in SIZES if size.label == _SIZE)
    rounds = size.rounds + WARM_UP
    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
        home = Path(temporary) / "network"
        blob = Path(temporary) / "initial.safetensors"
        with Child("bench.reference") as reference:
            model = reference.ask(size=size.label, path=str(blob))
        with organisations(home) as running:
            running.run("first", model, blob, WARM_UP)
            with (
                served(home / "org1") as (page, url),
                Child("bench.page_readers", url, str(READERS), "read") as readers,
            ):
                readers.receive()
                with urllib.request.urlopen(f"{url}/tasks/first") as task:  # reads the template before the clock runs
                    task.read()
                roots = os.getpid(), int((home / "supervisord.pid").read_text())
                before = processor_seconds(*roots), processor_seconds(page), processor_seconds(readers.pid)
                running.run("read", model, blob, rounds)
                taken = processor_seconds(*roots), processor_seconds(page), processor_seconds(readers.pid)
                seen = readers.ask(read=True)
                memory = peak_memory(page)
    everything, of_page, of_readers = ((after - first) / rounds for first, after in zip(before, taken, strict=True))
    round_ = everything - of_page - of_readers
    note = f"processor time a round: {1000 * of_page:.0f} ms of the page, {1000 * round_:.0f} ms of all else"
    read = f"{READERS // 2} programs read {seen['events']} events each, {READERS // 2} browsers {seen['loads']} pages"
    return [
        Result(f"round with {READERS} readers of the page / without, {_SIZE}", 1 + of_page / round_, 1.05, note=note),
        Result("readers of the page who missed an event", seen["missed"] + seen["ended"], 0, note=read),
        Result(f"the page's memory with {READERS} readers", memory / 1e6, unit="MB", note="the most that it had"),
    ]


@contextmanager
def served(profile: Path) -> Iterator[tuple[int, str]]:
    """Run an organisation's web interface, and yield its process ID and URL."""
    arguments = ["web", "serve", "--port", "0", "--profile", str(profile)]
    with subprocess.Popen([sys.executable, "-c", _SERVE, *arguments], stderr=subprocess.PIPE, text=True) as page:
        try:
            assert page.stderr is not None
            first_line = page.stderr.readline()
            address = re.search(r"http://\S+[0-9]", first_line)
            if address is None:
                raise RuntimeError(f"the page was not served: {first_line}")
            yield page.pid, address[0]
        finally:
            page.terminate()
