"""A pytest plugin: with `--note-durations`, measure each file of tests, on the clock and in processor time.

Processor time includes all processes that the tests started, and hardly depends on what else the machine does.
Sampling it slows the tests down. The summary names the longest files, and build/test-durations.json gets all figures.
Run as a program, for `make test-durations`, this copies them into tests/durations.json, which divides the tests.
All its times are those of one machine, so that their sum can be limited; times from another machine are converted.
"""

from __future__ import annotations

import json
import statistics
import sys
from collections import defaultdict
from collections.abc import Callable, Generator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from process_time import process_clock

TESTS = Path(__file__).parents[1]
REPORT = TESTS.parent / "build" / "test-durations.json"
KEPT = TESTS / "durations.json"
_SHOWN = 10
_COMPARED_FILES = 10
_COMPARED_S = 1  # Shorter times are mostly the error of sampling.


def _read(file: Path) -> dict[str, Any]:
    return json.loads(file.read_text()) if file.exists() else {}


def _write(file: Path, figures: dict[str, Any]) -> None:
    file.parent.mkdir(exist_ok=True)
    file.write_text(json.dumps(figures, indent=1, sort_keys=True) + "\n")


class Durations:
    """Add up the reports' times, in the process that reports."""

    def __init__(self) -> None:
        self._files: defaultdict[str, dict[str, float]] = defaultdict(lambda: {"seconds": 0.0, "processor_s": 0.0})

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        file = self._files[report.nodeid.partition("::")[0]]
        file["seconds"] += report.duration
        file["processor_s"] += getattr(report, "processor_s", 0.0)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        _write(REPORT, _read(REPORT) | self._files)
        if len(self._files) <= _SHOWN:
            return
        longest = sorted(self._files.items(), key=lambda file: file[1]["processor_s"], reverse=True)
        total = sum(times["processor_s"] for _, times in longest)
        terminalreporter.write_line(f"processor time: {total:.0f} s, most of it in")
        for name, times in longest[:_SHOWN]:
            terminalreporter.write_line(f"{times['processor_s']:6.0f} s  {name} (clock: {times['seconds']:.0f} s)")


class Meter:
    """Note in each report how much processor time has passed since the one before it."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock, self._before = clock, clock()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        now = self._clock()
        report.processor_s, self._before = now - self._before, now
        return report


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--note-durations", action="store_true", help=f"add each file's time to build/{REPORT.name}")


def pytest_configure(config: pytest.Config) -> None:
    if not config.option.note_durations:
        return
    is_worker = hasattr(config, "workerinput")
    if is_worker or not config.getoption("numprocesses", None):
        cleanup = ExitStack()
        config.add_cleanup(cleanup.close)
        config.pluginmanager.register(Meter(cleanup.enter_context(process_clock())))
    if not is_worker:
        config.pluginmanager.register(Durations())


def converted(noted: dict[str, float], kept: dict[str, float]) -> dict[str, float]:
    """Scale new times to the machine that recorded `kept`, by the median ratio of the files that both have."""
    ratios = [kept[name] / seconds for name, seconds in noted.items() if min(seconds, kept.get(name, 0)) >= _COMPARED_S]
    if kept and len(ratios) < _COMPARED_FILES:
        sys.exit(
            f"Too few files were timed to compare this machine with that of tests/{KEPT.name}. "
            "Also run `make test-rest PART=1 TEST_OPTIONS=--note-durations`."
        )
    factor = statistics.median(ratios) if kept else 1
    return {name: round(factor * seconds, 1) for name, seconds in noted.items()}


def main() -> None:
    """Copy the noted processor times into tests/durations.json, and drop the files that no longer exist."""
    noted = {name.removeprefix("tests/"): times["processor_s"] for name, times in _read(REPORT).items()}
    if not noted:
        sys.exit("No test has been timed in this checkout. Run some with TEST_OPTIONS=--note-durations first.")
    kept = _read(KEPT)
    kept |= converted(noted, kept)
    _write(KEPT, {name: seconds for name, seconds in kept.items() if (TESTS / name).exists()})
    print(f"tests/{KEPT.name} has the new times of {len(noted)} files.")


if __name__ == "__main__":
    main()
