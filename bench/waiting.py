"""Benchmark the time to read a large table, to analyse it, and to start a `fabric-fl` command.

Each value is a ratio of processor times. The two sides take turns, and their medians are compared.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from resource import RUSAGE_CHILDREN, getrusage

import click

from bench.contract_calls import specification
from bench.growth import SCHEMA, round_of_analysis, write_table
from bench.results import Result
from bench.turns import median_seconds
from fabric_fl import cli
from fabric_fl.data import read_schema, read_table
from fabric_fl.ledger import FLLedger
from fabric_fl.testing import Network

RECORDS = 1_000_000
_COMMAND = str(Path(sys.executable).with_name("fabric-fl"))


def measure() -> list[Result]:
    """Benchmark reading and analysing a large table, and the start-up time of the commands."""
    return [*_measure_reading_and_analysis(), *_measure_command_start_up()]


def _measure_reading_and_analysis() -> list[Result]:
    """Time reading a large CSV file against pandas, and a round of logistic regression against statsmodels."""
    import pandas as pd
    import statsmodels.api as sm

    with tempfile.TemporaryDirectory(prefix="fabric-fl-bench-") as temporary:
        file, schema_file = Path(temporary) / "table.csv", Path(temporary) / "schema.yaml"
        schema_file.write_text(SCHEMA)
        write_table(file, RECORDS)
        read = partial(read_table, file, read_schema(schema_file))
        table, frame = read(), pd.read_csv(file)
        model = sm.Logit(frame.pop("ill") == "yes", sm.add_constant(frame))
        seconds = median_seconds(
            {
                "read": read,
                "pandas": partial(pd.read_csv, file),
                "round": round_of_analysis(table),
                "statsmodels": partial(model.fit, disp=False),
            },
            _cpu_seconds_with_children,
        )
    return [
        _time_ratio_result(f"read {RECORDS:,} rows / pandas.read_csv", seconds["read"], seconds["pandas"], 1.5),
        _time_ratio_result(
            f"a round of an analysis of {RECORDS:,} records / statsmodels' whole fit",
            *(seconds["round"], seconds["statsmodels"], 0.25),
        ),
    ]


def _measure_command_start_up() -> list[Result]:
    """Measure the CPU time of the slowest command's `--help` and of `task show`, relative to starting Python."""

    def program(*words: str | Path) -> Callable[[], object]:
        return partial(subprocess.run, words, stdout=subprocess.DEVNULL, check=True)

    names = cli.main.list_commands(click.Context(cli.main))
    with Network(1) as network, network.gateway("org1") as gateway:
        ledger = FLLedger.on(gateway.network(network.channel))
        ledger.init_consortium()
        ledger.register("Organisation 1")
        task = specification("task", ["Org1MSP"], ["Org1MSP"], min_updates=1)
        ledger.create_task(task | {"model": task["model"] | {"kind": "keras"}})
        seconds = median_seconds(
            {name: program(_COMMAND, name, "--help") for name in names}
            | {
                "python": program(sys.executable, "-c", "pass"),
                "task show": program(_COMMAND, "task", "show", "task", "--profile", network.organization("org1")),
            },
            _cpu_seconds_with_children,
        )
    slowest = max(names, key=seconds.__getitem__)
    return [
        _time_ratio_result(
            "the slowest `--help` / `python -c pass`", seconds[slowest], seconds["python"], 4, f"`{slowest}`: "
        ),
        _time_ratio_result("`task show` / `python -c pass`", seconds["task show"], seconds["python"], 11),
    ]


def _cpu_seconds_with_children() -> float:
    """Return the CPU seconds used so far by this process and its finished child processes."""
    children = getrusage(RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def _time_ratio_result(name: str, seconds: float, base: float, target: float, which: str = "") -> Result:
    """Return a benchmark `Result` for the ratio of two durations, with both in its note."""
    return Result(name, seconds / base, target, note=f"{which}{1000 * seconds:.0f} ms / {1000 * base:.0f} ms")
