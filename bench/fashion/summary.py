"""Summarise the saved Fashion-MNIST benchmark results as Markdown tables and sentences.

Each is empty until its runs are saved.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from operator import sub, truediv
from statistics import fmean, median
from typing import Any

from bench.fashion.data import BATCH_SIZE
from bench.fashion.runs import (
    COMPARISON,
    CONVERGENCE,
    DEPLOYED,
    DEPLOYED_OWN_CODE,
    FLARE,
    FLOWER_CLIENTS,
    SECAGG,
    SEEDS,
    TARGETS,
    Run,
)
from bench.results import markdown_table

Saved = Mapping[str, Mapping[str, Any]]
"""Each run's results, by its key. Times and memory are lists, with an item for each time that it was measured."""

SPLIT_NAMES = {"dirichlet": "uneven shares of all classes", "two-classes": "two classes each"}
_LAST = 5  # Accuracy varies from round to round, so convergence is judged by the mean of so many.
_COSTS = ("seconds", "processor_seconds", "megabytes")
_TIME_TARGETS = {"fabric-fl": 0.75, "plain": 0.6, "fabric": 1.35, "own-code": 0.9, "own-pytorch": 1.05}
_SECAGG_TARGET = 0.6
_ACCURACY_POINTS = 0.5
_DEPLOYED_PEERS = {FLOWER_CLIENTS: "Flower's quickest clients", FLARE: "NVIDIA FLARE"}
_SIMULATION = "Flower's simulation"
_HEADLINE = (
    ("a job, simulated on devnet", "fabric-fl", "plain", SECAGG),
    ("the same job", "fabric-fl", "plain", "flower"),
    ("the same with your own Keras code", "own-code", "", "flower"),
    ("the same as a Flower App", "flower-app", "", "flower"),
    ("the same, simulated on Fabric", "fabric", "", "flower"),
    ("a job with your own PyTorch code", "own-pytorch", "", "flower-pytorch"),
)
"""Each row's text, and the names of the default's run, of the plain one and of Flower's."""


def compared(saved: Saved) -> dict[str, tuple[Run, Mapping[str, Any]]]:
    """Return the settings and saved results of each run in the comparison of frameworks, by the run's name.

    Times and memory are medians. Only runs with the first seed are included, and only those of one Git commit.
    """
    runs = [run for run in COMPARISON if run.is_timed and run.key in _of_one_commit(saved)]
    return {
        run.name: (run, {**saved[run.key], **{cost: median(saved[run.key][cost]) for cost in _COSTS}})
        for run in sorted(runs, key=lambda run: (run.library, "fabric-fl" not in run.label))
    }


def _of_one_commit(saved: Saved) -> Saved:
    """Return the runs that were measured at the same Git commit as the first saved run of the comparison."""
    commit = next((saved[run.key].get("commit") for run in COMPARISON if run.key in saved), None)
    return {key: record for key, record in saved.items() if record.get("commit") == commit}


def _beside_flower(saved: Saved) -> list[tuple[Run, Mapping[str, Any], Run, Mapping[str, Any]]]:
    """Return each run of fabric-fl among the main simulations with its results, and Flower's run of the same job."""
    runs = [pair for name, pair in compared(saved).items() if name in {run.name for run in TARGETS}]
    flower = {run.library: (run, record) for run, record in runs if run.label == _SIMULATION}
    return [(run, own, *flower[run.library]) for run, own in runs if "fabric-fl" in run.label and run.library in flower]


def converged(saved: Saved, split: str) -> list[tuple[Run, list[float]]]:
    """Return each federated algorithm's saved run on one split of the images, with its accuracy by round."""
    runs = [run for run in CONVERGENCE if run.program != "pooled" and run.split == split and run.key in saved]
    return [(run, saved[run.key]["accuracy"]) for run in runs]


def pooled_accuracy(saved: Saved) -> float | None:
    """Return the best mean accuracy of five successive epochs of centralised training; None if no run is saved."""
    (run,) = (run for run in CONVERGENCE if run.program == "pooled")
    shares = saved.get(run.key, {}).get("accuracy")
    return (
        max(fmean(shares[start : start + _LAST]) for start in range(max(1, len(shares) - _LAST + 1)))
        if shares
        else None
    )


def has_convergence(saved: Saved) -> bool:
    """Return whether results are saved for centralised training and every algorithm on the Dirichlet split."""
    return all(run.key in saved for run in CONVERGENCE if run.split == "dirichlet")


def headline(saved: Saved) -> list[tuple[str, str, str, str]]:
    """Return the README's rows on whole jobs: the job, the other framework, the default's ratio and a plain one."""
    runs = {name: (run, record["seconds"]) for name, (run, record) in compared(saved).items()}

    def ratio(ours: str, theirs: str) -> str:
        return f"{runs[ours][1] / runs[theirs][1]:.2f}" if ours in runs else ""

    rows = [
        (job, runs[theirs][0].label, ratio(ours, theirs), ratio(plain, theirs))
        for job, ours, plain, theirs in _HEADLINE
        if ours in runs and theirs in runs
    ]
    if seconds := {name: median(run["seconds"]) for name, run in _deployed(saved).items()}:
        quickest = min(_DEPLOYED_PEERS, key=seconds.__getitem__)
        deployed = seconds[DEPLOYED_OWN_CODE] / seconds[quickest]
        rows.append(("a job, deployed on Fabric", _DEPLOYED_PEERS[quickest], "", f"{deployed:.2f}"))
    return rows


def beside_secagg(saved: Saved) -> str:
    """Return a sentence that says whether the default meets its target beside SecAgg+; "" if a run is missing."""
    runs = compared(saved)
    if not {"fabric-fl", SECAGG} <= runs.keys():
        return ""
    time = runs["fabric-fl"][1]["seconds"] / runs[SECAGG][1]["seconds"]
    return f"Time ÷ that of Flower's SecAgg+: {_judged(f'{time:.2f}', f'≤ {_SECAGG_TARGET}', time <= _SECAGG_TARGET)}."


def _deployed(saved: Saved) -> Saved:
    """Return the deployments' results by name; none unless all were measured, and at one Git commit.

    Flower's current runtime is slow in short rounds, so it would mislead without the two quicker frameworks.
    """
    runs = {run.name: saved[run.key] for run in DEPLOYED if run.key in saved}
    return runs if len(runs) == len(DEPLOYED) and len({run["commit"] for run in runs.values()}) == 1 else {}


def deployments(saved: Saved) -> str:
    """Return a Markdown table of each deployment's accuracy, time and processor time."""
    rows = [
        (
            run.label,
            f"{_last_accuracy(record):.1%}",
            _duration(record["seconds"]),
            f"{median(record['first_model_seconds']):.0f} s",
            f"{median(record['processor_seconds']):.0f} s",
            f"{median(record['idle_cores']):.2f}" if "idle_cores" in record else "",
        )
        for run, record in zip(DEPLOYED, _deployed(saved).values(), strict=False)
    ]
    headings = ("", "accuracy", "last model", "first model", "processor time", "idle, in cores")
    return markdown_table(headings, rows) if rows else ""


def comparison(saved: Saved) -> str:
    """Return a Markdown table of each framework's accuracy, time and memory on Fashion-MNIST."""
    rows = [
        (
            _name(run),
            f"{_last_accuracy(record):.1%}" if record["accuracy"] else "",
            _duration(saved[run.key]["seconds"]),
            f"{record['processor_seconds']:.0f} s" if record["accuracy"] else "",
            f"{record['megabytes'] / 1000:.1f} GB" if record["accuracy"] else "",
        )
        for run, record in compared(saved).values()
    ]
    return markdown_table(("", "accuracy", "time", "processor time", "memory"), rows) if rows else ""


def _name(run: Run) -> str:
    return f"{run.library}: {run.label}"


def arguments(saved: Saved) -> str:
    """Return a sentence with the number of fabric-fl's worker processes; "" if it was measured without any."""
    count = next((own["processes"][0] for _, own in compared(saved).values() if "processes" in own), None)
    return f"fabric-fl runs with `processes={count}`, and Flower with {count} actors." if count else ""


def over_seeds(saved: Saved) -> str:
    """Return a sentence with the mean accuracy over all seeds of fabric-fl and of TFF; "" if a run is missing."""
    keys = [[run.key for run in COMPARISON if run.name == name] for name in ("fabric-fl", "tff")]
    if not all(key in _of_one_commit(saved) for own in keys for key in own):
        return ""
    ours, theirs = (fmean(saved[key]["accuracy"][-1] for key in own) for own in keys)
    return (
        f"The mean accuracy of {len(SEEDS)} seeds, each with its own split and first weights, is {ours:.1%} with "
        f"fabric-fl and {theirs:.1%} with TensorFlow Federated."
    )


def targets(saved: Saved) -> str:
    """Return a Markdown table that says whether fabric-fl meets its targets beside Flower's simulation."""
    rows = []
    for run, ours, flower, theirs in _beside_flower(saved):
        if limit := _TIME_TARGETS.get(run.name):
            time, memory = (ours[cost] / theirs[cost] for cost in ("seconds", "megabytes"))
            points = 100 * (_last_accuracy(ours) - _last_accuracy(theirs))
            accuracy = _judged(f"{points:+.2f}", f"± {_ACCURACY_POINTS}", round(abs(points), 2) <= _ACCURACY_POINTS)
            turns = list(map(truediv, saved[run.key]["seconds"], saved[flower.key]["seconds"]))
            spread = f"; pairs of runs: {min(turns):.2f} to {max(turns):.2f}" if len(turns) > 1 else ""
            cells = (
                _judged(f"{time:.2f}", f"≤ {limit}", time <= limit) + spread,
                _judged(f"{memory:.2f}", "≤ 1", memory <= 1),
            )
            rows.append((_name(run), *cells, accuracy))
    headings = ("beside Flower's simulation (target)", "time ÷ Flower's", "memory ÷ Flower's", "accuracy, in points")
    return markdown_table(headings, rows) if rows else ""


def _judged(value: str, target: str, is_met: bool) -> str:
    return f"{value} ({target}{'' if is_met else ', **missed**'})"


def fabric_beside_devnet(saved: Saved) -> str:
    """Return a sentence on the time on Fabric relative to that on devnet; "" unless the networks' starts were timed."""
    runs = compared(saved)
    records = [saved[runs[name][0].key] for name in ("fabric", "fabric-fl") if name in runs]
    if sum("start_seconds" in record for record in records) < 2:
        return ""
    fabric, devnet = (median(map(sub, record["seconds"], record["start_seconds"])) for record in records)
    starts = [median(record["start_seconds"]) for record in records]
    return (
        f"Without the network's start, which takes {starts[0]:.0f} s with Hyperledger Fabric and {starts[1]:.0f} s "
        f"with devnet, the job takes {fabric / devnet:.2f} times as long on Fabric."
    )


def convergence(saved: Saved) -> str:
    """Return a Markdown table of each algorithm's mean accuracy in its last five rounds, on each split of images."""
    cells: dict[str, dict[str, str]] = {}
    for split in SPLIT_NAMES:
        for run, shares in converged(saved, split):
            outcome = "diverged" if _has_diverged(saved[run.key]) else f"{fmean(shares[-_LAST:]):.1%}"
            cells.setdefault(run.label, {})[split] = f"{outcome} after {len(shares)} rounds"
    splits = {split: name for split, name in SPLIT_NAMES.items() if converged(saved, split)}
    rows = [(label, *(own.get(split, "") for split in splits)) for label, own in cells.items()]
    return markdown_table(("", *splits.values()), rows) if rows else ""


def best_settings(saved: Saved) -> str:
    """Return advice for the manual: the most accurate algorithm on each split, with its settings for the first."""
    ranking = _ranking(saved, "dirichlet")
    (run, best), (_, worst) = ranking[0], ranking[-1]
    given = run.fields | {"training": run.fields["training"] | {"batch_size": BATCH_SIZE}}
    fields = (f"`{name}: {json.dumps(given[name])}`" for name in ("training", "server") if name in given)
    advice = (
        f"If your organisations have uneven shares of all classes, start with {run.label}: "
        + " and ".join(fields).replace('"', "")
        + f". It was the best algorithm in the runs below, {100 * (best - worst):.1f} points ahead of the worst."
    )
    if len(others := _ranking(saved, "two-classes")) > 1:
        advice += f" With two classes each, {others[0][0].label} ended highest and {others[-1][0].label} lowest."
    return advice


def _ranking(saved: Saved, split: str) -> list[tuple[Run, float]]:
    """Return the algorithms that did not diverge on a split, best first, with their mean accuracy at the end."""
    finished = [(run, shares) for run, shares in converged(saved, split) if not _has_diverged(saved[run.key])]
    return sorted(((run, fmean(shares[-_LAST:])) for run, shares in finished), key=lambda each: -each[1])


def _has_diverged(record: Mapping[str, Any]) -> bool:
    """Return whether a saved benchmark run has fewer models than planned rounds, because training diverged."""
    return len(record["accuracy"]) < record["settings"]["rounds"]


def _duration(seconds: Sequence[float]) -> str:
    """Return the median of a run's durations as text, with their range if there are several: "9 s (8 to 12)"."""
    return f"{median(seconds):.0f} s" + (f" ({min(seconds):.0f} to {max(seconds):.0f})" if len(seconds) > 1 else "")


def _last_accuracy(record: Mapping[str, Any]) -> float:
    """Return the accuracy of a benchmark run's last model, or the median if the run was repeated."""
    return float(median(record.get("last_accuracy", record["accuracy"][-1:])))
