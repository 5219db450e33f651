"""Freed memory is kept while a process trains and returned afterwards, as the kernel's counters show."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from typing import Any

TRAINING = """
import json, resource, sys
from pathlib import Path
from fabric_fl.learning.malloc_tuning import KeptMemory

def resident():
    return int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()

def faults():
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    bytearray(64 << 20)
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before

first, second = KeptMemory(), KeptMemory()
faults()
measured = {"before": faults(), "start": resident()}
first.hold()
first.hold()
second.hold()
faults()
measured |= {"held": faults(), "grown": resident()}
first.release()
first.release()
measured |= {"held by another": faults()}
second.release()
measured |= {"end": resident(), "after": faults()}
print(json.dumps(measured))
"""
SIZE = 64 << 20  # bytes that are taken there
PAGES = SIZE // os.sysconf("SC_PAGE_SIZE")


def run(**environment: str) -> Any:
    plain = {name: value for name, value in os.environ.items() if not name.startswith(("MALLOC_", "GLIBC_TUNABLES"))}
    finished = subprocess.run(
        [sys.executable, "-c", TRAINING], stdout=subprocess.PIPE, check=True, env={**plain, **environment}
    )
    return json.loads(finished.stdout)


def test_freed_memory_is_used_again_until_the_last_holder_releases_it() -> None:
    pages = run()
    assert pages["before"] >= PAGES
    assert pages["held"] < PAGES // 100
    assert pages["held by another"] < PAGES // 100
    assert pages["grown"] - pages["start"] > 0.9 * SIZE
    assert pages["end"] - pages["start"] < 0.1 * SIZE
    assert pages["after"] >= PAGES


def test_malloc_settings_in_the_environment_are_not_overridden() -> None:
    pages = run(MALLOC_MMAP_THRESHOLD_="1048576", MALLOC_TRIM_THRESHOLD_="1048576")
    assert pages["held"] >= PAGES
