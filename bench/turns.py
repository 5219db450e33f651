"""Time several jobs in turns, so that a drift in the machine's speed affects them all alike."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from statistics import median

TURNS = 5


def median_seconds(jobs: Mapping[str, Callable[[], object]], clock: Callable[[], float]) -> dict[str, float]:
    """Run the jobs in turn `TURNS` times, and return each one's median duration on `clock`, by the job's name."""
    seconds: dict[str, list[float]] = {name: [] for name in jobs}
    for _ in range(TURNS):
        for name, job in jobs.items():
            before = clock()
            job()
            seconds[name].append(clock() - before)
    return {name: median(taken) for name, taken in seconds.items()}
