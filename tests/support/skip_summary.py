"""A pytest plugin: a line for each kind of skip. With `--only-accepted-skips`, an unlisted skip fails the run."""

from __future__ import annotations

import tomllib
from collections import defaultdict
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

ACCEPTED = Path(__file__).parents[1] / "accepted_skips.toml"


def is_accepted(message: str) -> bool:
    """Return whether the list of accepted skips has a skip's message."""
    groups = tomllib.loads(ACCEPTED.read_text())["skips"]
    return any(fnmatchcase(message, pattern) for group in groups for pattern in group["messages"])


def skip_message(report: pytest.TestReport | pytest.CollectReport) -> str:
    return "expected to fail" if hasattr(report, "wasxfail") else report.longrepr[2].removeprefix("Skipped: ")


class SkipSummary:
    """Collect the skips of tests and of whole files, in the process that reports."""

    def __init__(self, *, is_strict: bool) -> None:
        self._is_strict = is_strict
        self._skipped: defaultdict[str, list[str]] = defaultdict(list)

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if report.skipped:
            self._skipped[skip_message(report)].append(report.nodeid)

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.OK and self._rejected():
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for message, tests in sorted(self._skipped.items()):
            terminalreporter.write_line(f"skipped {len(tests)}: {message}")
        for message in self._rejected():
            first = self._skipped[message][0]
            terminalreporter.write_line(f"FAILED {first}: tests/{ACCEPTED.name} does not list the skip {message!r}")

    def _rejected(self) -> list[str]:
        return [message for message in sorted(self._skipped) if self._is_strict and not is_accepted(message)]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--only-accepted-skips", action="store_true", help=f"fail on a skip that {ACCEPTED.name} lacks")


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(SkipSummary(is_strict=config.option.only_accepted_skips))
