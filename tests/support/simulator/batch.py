"""Run the histories of many seeds, on all cores."""

import gc
import multiprocessing
import os
from collections import Counter

from .history import History

_MOST_PROCESSES = 4


def run_seeds(seeds):
    """Yield for each seed its counts, and the short report of its findings, or "" if it has none."""
    processes = min(os.cpu_count() or 1, _MOST_PROCESSES)
    with multiprocessing.get_context("spawn").Pool(processes, _collect_less_often) as pool:
        yield from pool.imap_unordered(_summary, seeds)


def _collect_less_often():
    gc.freeze()
    gc.set_threshold(50_000)


def _summary(seed):
    history = History.of_seed(seed)
    verdict = history.verdict
    counts = Counter(histories=1, faults=len(history.faults.caused), models=verdict.compared)
    counts.update(noisy=bool(history.scenario.epsilon), questions=history.scenario.is_question)
    counts["healthy exchanges"] = history.exchange.healthy_rounds
    counts.update([f"documented wait: {verdict.excuse}", "documented waits"] if verdict.excuse else [])
    return counts, f"Seed {seed}:\n{history.shortened().report()}" if verdict.findings else ""
