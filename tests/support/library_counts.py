"""A pytest plugin for `make test-libraries`: count each library's passed cases, and fail if a library has none.

A file of tests/libraries belongs to every library that its name has as a word: `own_torch_cases.py` tests PyTorch.
"""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

LIBRARIES = {"torch": "PyTorch", "keras": "Keras 3", "opacus": "Opacus", "flower": "Flower"}


def libraries_of(file: Path) -> list[str]:
    """Return the libraries that a file tests; none if it is not in a folder `libraries`."""
    words = file.stem.split("_") if file.parent.name == "libraries" else []
    return [library for word, library in LIBRARIES.items() if word in words]


class LibraryCounts:
    """Count in the process that reports."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._passed: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" and report.passed:
            self._passed.update(libraries_of(self._root / report.nodeid.partition("::")[0]))

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.OK and not all(self._passed[name] for name in LIBRARIES.values()):
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for name in LIBRARIES.values():
            count = self._passed[name]
            terminalreporter.write_line(f"{name}: {count} passed" if count else f"FAILED {name}: no case passed")


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(LibraryCounts(config.rootpath))
