"""Format the saved benchmark results as the tables in bench/results.md that show what a training round costs."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

ENGINES = {"devnet": "devnet", "fabric": "Hyperledger Fabric"}
ROUNDS, TIMES = 4, 3
"""A figure of a scored round is the median of `TIMES` runs, and each run gives the mean of `ROUNDS` rounds."""
FIGURES = ("seconds", "processor seconds", "transactions", "commit transactions", "kB of blocks")
TIME, PROCESSOR, TRANSACTIONS, COMMITS, BLOCKS = FIGURES

_PART = re.compile(r"scored round of (\d+) on (\w+), batch timeout (\d+) ms")
_BY_ORGANISATIONS = """\
## Cost of a round, by number of organisations

All organisations train a tiny model in a plain task, and at most seven validate and score, so nearly all of this cost
is the protocol's. Processor time is that of all jobs and of the whole network. In production, each organisation bears
its share on its own machine. A figure is the median of {times} runs, each of which gives the mean of {rounds} rounds.
Every peer keeps the round's blocks, and needs further space for its state and indexes.

| ledger | organisations | time | processor time | for each organisation | transactions | commit transactions | blocks |
|---|--:|--:|--:|--:|--:|--:|--:|
{rows}"""
_BY_SIZE = """\
## Cost by model size

Three organisations train a dense network on 256 examples each, on devnet. The times are medians of seven or more
rounds. The largest model is measured only without scores.

| model | a verified round | with scores | TensorFlow Federated's simulation |
|--:|--:|--:|--:|
{rows}"""
_SOURCE = """\
These costs were measured with version {version}, by `python -m bench rounds` and by commands
such as `python -m bench.many devnet 100`."""


def part_name(engine: str, count: int, block_ms: int) -> str:
    """Return the name under which the cost of a scored round of `count` organisations is saved."""
    return f"scored round of {count} on {engine}, batch timeout {block_ms} ms"


def text(parts: Mapping[str, Any], commit: str) -> str:
    """Return Markdown tables of a round's cost, from those parts of results.json that were measured at one commit."""
    parts = {name: part for name, part in parts.items() if part["commit"] == commit}
    results = {result["name"]: result for part in parts.values() for result in part["results"]}
    sections = []
    if cases := sorted((found[2], int(found[3]), int(found[1])) for found in map(_PART.fullmatch, parts) if found):
        rows = (_scored_round(results, engine, count, block_ms) for engine, block_ms, count in cases)
        sections.append(_BY_ORGANISATIONS.format(times=TIMES, rounds=ROUNDS, rows="\n".join(rows)))
    if "rounds" in parts:
        rows = (_round_of_size(results, f"{size} MB") for size in (0.1, 1, 10, 100))
        sections.append(_BY_SIZE.format(rows="\n".join(rows)))
    if sections:
        sections.append(_SOURCE.format(**next(iter(parts.values()))))
    return "\n\n".join(sections)


def _round_of_size(results: Mapping[str, Any], size: str) -> str:
    plain, simulated = re.findall(r"\d+ ms", results[f"round / TFF round, {size}"]["note"])
    scored = results.get(f"round with scoring / TFF round, {size}", {"note": ""})["note"].partition(" / ")[0]
    return f"| {size} | {plain} | {scored} | {simulated} |"


def _scored_round(results: Mapping[str, Any], engine: str, count: int, block_ms: int) -> str:
    """Return the table's row for a scored round on one network."""
    part = part_name(engine, count, block_ms)
    seconds, processor, transactions, commits, kilobytes = (results[f"{part}: {name}"]["value"] for name in FIGURES)
    ledger = ENGINES[engine] + (f", batch timeout of {block_ms / 1000:g} s" if block_ms else "")
    times = f"{seconds:.1f} s | {processor:.1f} s | {1000 * processor / count:.0f} ms"
    return f"| {ledger} | {count} | {times} | {transactions:.0f} | {commits:g} | {kilobytes:.0f} kB |"
