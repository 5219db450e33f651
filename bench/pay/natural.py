"""Measure what the scores pay and report if each member is a real hospital, and all of them are honest."""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor
from itertools import product
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np

from bench import sites
from bench.pay import idling
from bench.pay.batches import task_of
from bench.pay.data import Dataset, Examples
from bench.pay.networks import Network
from bench.pay.shapley import KINDS, markdown_table_lines
from fabric_fl.reporting.score_findings import ScoreFindings

SEED, TASKS = 2029, 20
RATES = {"usual": 0.1, "slow": 0.01}
"""Learning rates. Slow training keeps its direction for many rounds."""


class Result(NamedTuple):
    """One simulated task; `pay` has each member's pay for training, where 1 is an equal share."""

    pay: Mapping[str, float]
    findings: ScoreFindings


def divided(
    name: str, heart: Path | None, random: np.random.Generator
) -> tuple[Dataset, list[Examples], list[Examples]]:
    """Return all records of one of `sites.names`, and each site's training records and held-out fifth."""
    parts = [part.take(random.permutation(len(part.y))) for part in sites.sites(name, heart).values()]
    x, y = (np.concatenate(arrays) for arrays in zip(*parts, strict=True))
    is_held = [np.arange(len(part.y)) < len(part.y) // 5 for part in parts]
    training = [part.take(~held) for part, held in zip(parts, is_held, strict=True)]
    holdouts = [part.take(held) for part, held in zip(parts, is_held, strict=True)]
    return Dataset("binary", x, y, y[:, 0].astype(np.int64)), training, holdouts


def simulate(name: str, heart: Path | None, rate: float, index: int, rounds: int = idling.ROUNDS) -> Result:
    """Simulate an honest task on one data set. `index` seeds it, and selects 0 or 16 hidden units."""
    random = np.random.default_rng([SEED, index, zlib.crc32(f"{name} {rate}".encode())])
    data, training, holdouts = divided(name, heart, random)
    network = Network(data, 16 * (index % 2), is_tanh=True)
    run = idling.federate(network, network.initial(random), training, holdouts, rate, random, rounds=rounds)
    settled, findings = idling.settle(run)
    members, budget = task_of("merit", len(holdouts), rounds).trainers, sum(each.share for each in settled)
    paid = {member: sum(each.payments.get(member, 0) for each in settled) for member in members}
    return Result({member: tokens * len(members) / budget for member, tokens in paid.items()}, findings)


def comparison(processes: Executor, heart: Path | None) -> Iterator[str]:
    """Simulate all tasks in parallel, and yield the Markdown table of their payments and reports."""
    jobs = {
        f"{name}, {speed}": [processes.submit(simulate, name, heart, rate, index) for index in range(TASKS)]
        for name, (speed, rate) in product(sites.names(heart), RATES.items())
    }
    results = {name: [job.result() for job in running] for name, running in jobs.items()}
    results["all"] = [result for some in results.values() for result in some]
    yield from markdown_table_lines(
        "What the least paid hospital gets, and the share of tasks with a report about any hospital:",
        ("data, training", "tasks", "least paid, median", "lowest", *KINDS, "named at all"),
        ((name, str(len(some)), *_cells(some)) for name, some in results.items()),
    )


def _cells(results: Sequence[Result]) -> Iterator[str]:
    least = [min(result.pay.values()) for result in results]
    yield from (f"{np.median(least):.2f}", f"{min(least):.2f}")
    for kind in KINDS.values():
        yield f"{fmean(any(getattr(idle, kind) for idle in each.findings.idle.values()) for each in results):.0%}"
    yield f"{fmean(bool(result.findings.reasons) for result in results):.0%}"
