"""Rounds of a large model over slow lines, beside Flower, and the bytes that each organisation moves.

`python -m bench "large model" "slow lines" traffic` records them. `python -m bench.large_model --weights N`
tries the first with a smaller model on lines that are slower in proportion, or with `--mbit` at another speed, and
records nothing. With `--consortia`, it tries the second.
"""

from __future__ import annotations

import argparse
import json
import os
import socket
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from statistics import mean, median
from typing import Any, get_args

from bench.line_task import LOOPBACK_ONLY, TASK, Stores, running
from bench.lines import Line, busy_seconds, relay
from bench.masking import FLOWER
from bench.results import DEFAULT_ROW, PLAIN_ROW, ROOT, Result
from hlf.osutil.polling import retry_on

WEIGHTS = 82_000_000
"""As many as distilgpt2 has."""
MBIT = 20.0
ROUNDS = 3
_TARGETS = {32: 1.2, 8: 0.6}
SMALL_WEIGHTS = 2_500_000
"""With these, the rounds of three, five and ten organisations take about half an hour in all."""
TIMES = 3
_FLOWER = "Flower"
_FLOWER_ON_A_LINE = "Flower, whose server has a member's line"
_QUICKEST = "fabric-fl, plain, with `bits=8`, and all ten validate"
_USUAL: dict[str, dict[str, Any]] = {_FLOWER: {}, DEFAULT_ROW: {"is_scored": True}, PLAIN_ROW: {}}
_ROWS = {
    3: _USUAL,
    5: _USUAL,
    10: {**_USUAL, _QUICKEST: {"bits": 8, "validators": [f"Org {n}" for n in range(1, 11)]}, _FLOWER_ON_A_LINE: {}},
}
"""The settings of each row, by the number of organisations."""
_ROW_TARGETS = {
    (3, DEFAULT_ROW, "round"): 0.65,
    (5, DEFAULT_ROW, "round"): 1.15,
    (10, DEFAULT_ROW, "round"): 2.6,
    (10, _QUICKEST, "transfers"): 1.7,
}
_MEMORY_IN_MODELS = 70
"""The free memory, in units of the model's size, with which all three runs can go on at the same time."""
_TRAFFIC_ROUNDS = 2
_WAITING_WEIGHTS = 25_000_000


def measure(weights: int = WEIGHTS, mbit: float = MBIT) -> list[Result]:
    """Measure a round of three organisations with web servers, with 32 and 8 bits, and divide it by Flower's."""
    rate = mbit * 1e6 / 8
    with ThreadPoolExecutor(3 if _free_memory() > _MEMORY_IN_MODELS * 4 * weights else 2) as pool:
        flower = pool.submit(_flower_round, weights, rate)
        ours = {bits: pool.submit(_round, weights, rate, bits) for bits in _TARGETS}
    theirs, version = flower.result()
    measured = []
    for bits, target in _TARGETS.items():
        seconds, line_s = ours[bits].result()
        note = f"{seconds:.0f} s / {theirs:.0f} s; the bytes take {line_s:.0f} s; flwr {version}"
        name = f"round / Flower's, {4 * weights / 1e6:.0f} MB at {mbit:g} Mbit/s, {bits} bits"
        measured.append(Result(name, seconds / theirs, target, note=note))
    return measured


def consortia(weights: int = SMALL_WEIGHTS, mbit: float = MBIT, times: int = TIMES) -> list[Result]:
    """Measure a round of three, five and ten organisations with their own stores, and divide it by Flower's.

    The runs take turns, and each times its second round, because the first includes the start of the jobs.
    A masked task's second round also carries the score exchange of the first.
    """
    rate, runs = mbit * 1e6 / 8, {(count, row): [] for count, rows in _ROWS.items() for row in rows}
    for turn in range(times):
        for (count, row), timed in runs.items():
            lines = [Line(rate, rate) for _ in range(count)]
            if row in (_FLOWER, _FLOWER_ON_A_LINE):
                server = Line(rate, rate) if row == _FLOWER_ON_A_LINE else Line()
                ends, version = _flower_ends(lines, weights, 2, server)
            else:
                ends = _ends(lines, weights, 2, **_ROWS[count][row])
            timed.append(_seconds_between(lines, *ends))
            figures = ", ".join(f"{figure} {seconds:.1f} s" for figure, seconds in timed[-1].items())
            load = os.getloadavg()[0]
            print(f"{count}, {row}, {turn + 1} of {times}: {figures}, load {load:.1f}", file=sys.stderr, flush=True)
    note = (
        f"The model's size is {4 * weights / 1e6:g} MB, and each line carries {mbit:g} Mbit/s in each direction. "
        f"The times are {f'medians of {times} runs' if times > 1 else 'of one run'}, and Flower is flwr {version}."
    )
    measured = []
    for (count, row), timed in runs.items():
        for figure in timed[0]:
            ours, theirs = (median(run[figure] for run in each) for each in (timed, runs[count, _FLOWER]))
            name = f"slow lines: {count}: {row}: {figure}"
            measured.append(Result(name, ours, unit="s", note="" if measured else note))
            if row != _FLOWER:
                measured.append(Result(f"{name} / Flower's", ours / theirs, _ROW_TARGETS.get((count, row, figure))))
    return measured


def _seconds_between(lines: Sequence[Line], start: float, end: float) -> dict[str, float]:
    """Return the seconds of a round, and those in which any line carried bytes."""
    directions = [direction for line in lines for direction in (line.up, line.down)]
    return {"round": end - start, "transfers": busy_seconds(directions, start, end)}


def traffic() -> list[Result]:
    """Measure the bytes that organisations move in a round, and how long a round with buckets waits for uploads."""
    moved = [_traffic(count, stores) for stores in get_args(Stores) for count in (3, 10)]
    return [*(result for results in moved for result in results), _upload_wait()]


def _round(weights: int, rate: float, bits: int) -> tuple[float, float]:
    """Return the mean seconds of a round after the first, and the seconds that its bytes take on the busiest line."""
    lines = [Line(rate, rate) for _ in range(3)]
    fields = {"bits": bits} if bits != 32 else {}
    ends = _ends(lines, weights, ROUNDS, stores="web servers", **fields)
    busiest = max(direction.carried for line in lines for direction in (line.up, line.down))
    print(f"a round with {bits} bits took {_after_first(ends):.0f} s", file=sys.stderr)
    return _after_first(ends), busiest / ROUNDS / rate


def _ends(lines: Sequence[Line], weights: int, rounds: int, **fields: Any) -> list[float]:
    """Run a task with a store behind each line, and return the time at which each model was committed."""
    with running(lines, weights, rounds=rounds, horizon_rounds=2, **fields) as task:
        ends = [task.wait_for_model(number) for number in range(1, rounds + 1)]
        task.wait_for_jobs()
        scored = (each.settlement and each.settlement.scorers for each in task.ledger.scores(TASK).rounds)
        if fields.get("is_scored") and not all(scored):
            raise RuntimeError("a round has no scores, so the run did less work than it claims")
    return ends


def _flower_round(weights: int, rate: float) -> tuple[float, str]:
    """Return the mean seconds of Flower's rounds after the first, and its version."""
    ends, version = _flower_ends([Line(rate, rate) for _ in range(3)], weights, ROUNDS, Line())
    print(f"a round of Flower took {_after_first(ends):.0f} s", file=sys.stderr)
    return _after_first(ends), version


def _flower_ends(lines: Sequence[Line], weights: int, rounds: int, server_line: Line) -> tuple[list[float], str]:
    """Run Flower with a client behind each line, and return the time at which each round ended, and its version."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with ExitStack() as stack:

        def start(*arguments: object) -> subprocess.Popen[bytes]:
            command = [os.environ[FLOWER], "-m", "bench.flower_rounds", *map(str, arguments)]
            process = subprocess.Popen(command, cwd=ROOT, env=os.environ | LOOPBACK_ONLY, stdout=subprocess.PIPE)
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        server = start("server", port, weights, len(lines), rounds)
        retry_on(OSError, lambda: socket.create_connection(("127.0.0.1", port)).close(), 0.5, 300)
        for seed, line in enumerate(lines):
            start("client", stack.enter_context(relay(port, line, server_line)), seed)
        printed = server.communicate()[0]
        if server.returncode:
            raise RuntimeError(f"Flower's server ended with status {server.returncode}; -9 may mean too little memory")
    answer = json.loads(printed)
    return answer["ends"], answer["version"]


def _traffic(count: int, stores: Stores) -> list[Result]:
    """Return the bytes up and down of a mean round, in models' sizes, for the busiest member of each role."""
    lines = [Line() for _ in range(count)]
    with running(lines, SMALL_WEIGHTS, stores, rounds=_TRAFFIC_ROUNDS) as task:
        task.wait_for_jobs()
        record = task.ledger.task(TASK)
    roles: dict[str, list[Line]] = {}
    for number, line in enumerate(lines, 1):
        roles.setdefault("validator" if f"Org{number}MSP" in record.validators else "other trainer", []).append(line)
    measured, size = [], record.model.size
    for role, members in roles.items():
        up = [line.up.carried / size / _TRAFFIC_ROUNDS for line in members]
        # An organisation downloads the initial model from its own bucket, which belongs to no round.
        down = [(line.down.carried / size - (stores == "buckets")) / _TRAFFIC_ROUNDS for line in members]
        for direction, moved in (("up", up), ("down", down)):
            name = f"traffic / model: {count} {stores}, {role}, {direction}"
            measured.append(Result(name, max(moved), note=f"least {min(moved):.1f}, mean {mean(moved):.1f}"))
    return measured


def _upload_wait() -> Result:
    """Return the time of a round with three buckets, if only uploads are slow, divided by one model's upload."""
    rate = MBIT * 1e6 / 8
    with running([Line(up=rate) for _ in range(3)], _WAITING_WEIGHTS, "buckets", rounds=ROUNDS) as task:
        seconds = _after_first([task.wait_for_model(number) for number in range(1, ROUNDS + 1)])
    upload_s = 4 * _WAITING_WEIGHTS / rate
    note = f"{seconds:.0f} s / {upload_s:.0f} s; {4 * _WAITING_WEIGHTS / 1e6:.0f} MB, {MBIT:g} Mbit/s up, no limit down"
    return Result("round with 3 buckets / upload of one model", seconds / upload_s, note=note)


def _after_first(ends: Sequence[float]) -> float:
    """Return the mean duration of the rounds after the first, given the time at which each ended."""
    return (ends[-1] - ends[0]) / (len(ends) - 1)


def _free_memory() -> int:
    """Return the bytes of memory that new processes can use."""
    return 1024 * int(Path("/proc/meminfo").read_text().partition("MemAvailable:")[2].split()[0])


def main() -> None:
    """Try the comparison with Flower at another size, and print the results."""
    parser = argparse.ArgumentParser(prog="python -m bench.large_model", description=__doc__)
    parser.add_argument("--consortia", action="store_true", help="run three, five and ten organisations, once each")
    parser.add_argument("--weights", type=int, help="the model's number of weights")
    parser.add_argument("--mbit", type=float, help="the speed of each line, in Mbit/s each way")
    given = parser.parse_args()
    if FLOWER not in os.environ:
        parser.error(f"set {FLOWER} to the Python of an environment with flwr")
    full_size = SMALL_WEIGHTS if given.consortia else WEIGHTS
    weights = given.weights or full_size
    mbit = given.mbit or MBIT * weights / full_size
    for result in consortia(weights, mbit, times=1) if given.consortia else measure(weights, mbit):
        print(f"{result.name}: {result.value:.2f} {result.unit}".rstrip(), *filter(None, [result.note]), sep="; ")


if __name__ == "__main__":
    main()
