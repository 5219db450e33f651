"""Format the saved benchmark results as the tables in measured.md that show what a training round costs."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

ENGINES = {"devnet": "devnet", "fabric": "Hyperledger Fabric"}
ROUNDS, TIMES = 4, 3
"""A figure of a scored round is the median of `TIMES` runs, and each run gives the mean of `ROUNDS` rounds."""
FIGURES = TIME, PROCESSOR, TRANSACTIONS, COMMITS = "seconds", "processor seconds", "transactions", "commit transactions"

_PART = re.compile(r"scored round of (\d+) on (\w+), batch timeout (\d+) ms")
_BY_ORGANISATIONS = """\
## Cost of a round, by number of organisations

All organisations train a tiny model with numpy, and at most seven validate and score, so nearly all of this cost is the
protocol's. Processor time is that of all jobs and of the whole network. In production, each organisation bears its
share on its own machine. A figure is the median of {times} runs, each of which gives the mean of {rounds} rounds.

| ledger | organisations | time | processor time | for each organisation | transactions | commit transactions |
|---|--:|--:|--:|--:|--:|--:|
{rows}"""
_BY_SIZE = """\
## Cost by model size

Three organisations train a dense network on 256 examples each, on devnet and without scores. The times are medians of
seven or more rounds.

| model | a verified round | TensorFlow Federated's simulation |
|--:|--:|--:|
{rows}"""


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
        notes = {size: results[f"round / TFF round, {size} MB"]["note"] for size in (0.1, 1, 10, 100)}
        rows = ("| {} MB | {} | {} |".format(size, *re.findall(r"\d+ ms", note)) for size, note in notes.items())
        sections.append(_BY_SIZE.format(rows="\n".join(rows)))
    return "\n\n".join(sections)


def _scored_round(results: Mapping[str, Any], engine: str, count: int, block_ms: int) -> str:
    """Return the table's row for a scored round on one network."""
    part = part_name(engine, count, block_ms)
    seconds, processor, transactions, commits = (results[f"{part}: {name}"]["value"] for name in FIGURES)
    ledger = ENGINES[engine] + (f", batch timeout of {block_ms / 1000:g} s" if block_ms else "")
    times = f"{seconds:.1f} s | {processor:.1f} s | {1000 * processor / count:.0f} ms"
    return f"| {ledger} | {count} | {times} | {transactions:.0f} | {commits:g} |"
