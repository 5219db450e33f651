"""A pytest plugin: how long each file of tests took, on the clock and of the processors.

The processor time includes the processes that the tests started and waited for, and does not depend on what else the
machine does. Everything goes to build/test-durations.json, and the longest files into the summary.
`--keep-durations` also writes the processor times to tests/durations.json, which decides which files are slow.
"""

from __future__ import annotations

import json
import os
from collections import defaultdict
from collections.abc import Generator
from pathlib import Path

import pytest

REPORT = Path(__file__).parents[2] / "build" / "test-durations.json"
KEPT = Path(__file__).parents[1] / "durations.json"
_SHOWN = 10


class Durations:
    """Add up what the reports say, where several processes test in the one that started them."""

    def __init__(self) -> None:
        self._files: defaultdict[str, dict[str, float]] = defaultdict(lambda: {"seconds": 0.0, "processor_s": 0.0})

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        file = self._files[report.nodeid.partition("::")[0]]
        file["seconds"] += report.duration
        file["processor_s"] += getattr(report, "processor_s", 0.0)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if len(self._files) <= _SHOWN:
            return
        longest = sorted(self._files.items(), key=lambda file: file[1]["processor_s"], reverse=True)
        rounded = {name: {what: round(value, 1) for what, value in times.items()} for name, times in longest}
        REPORT.parent.mkdir(exist_ok=True)
        REPORT.write_text(json.dumps(rounded, indent=1) + "\n")
        if terminalreporter.config.option.keep_durations:
            kept = {name.removeprefix("tests/"): times["processor_s"] for name, times in sorted(rounded.items())}
            KEPT.write_text(json.dumps(kept, indent=1) + "\n")
        total = sum(times["processor_s"] for _, times in longest)
        terminalreporter.write_line(f"processor time: {total:.0f} s; of each file in {REPORT}, most in")
        for name, times in longest[:_SHOWN]:
            terminalreporter.write_line(f"{times['processor_s']:6.0f} s  {name} (clock: {times['seconds']:.0f} s)")


def _processor_s() -> float:
    return sum(os.times()[:4])


class Meter:
    """Note in each report what processor time has passed since the one before it."""

    def __init__(self) -> None:
        self._before = _processor_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        now = _processor_s()
        report.processor_s, self._before = now - self._before, now
        return report


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--keep-durations", action="store_true", help="write tests/durations.json")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Meter())
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Durations())
