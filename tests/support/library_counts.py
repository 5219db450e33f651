"""A pytest plugin for `make test-libraries`: count each library's passed cases, and fail if a library has none.

A file of tests/libraries belongs to every library that its name has as a word: `own_torch_cases.py` tests PyTorch.
A part of the tests needs a passed case only of the libraries that it has a file of.
"""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest
from resume import PASSED_EARLIER

LIBRARIES = {"torch": "PyTorch", "keras": "Keras 3", "opacus": "Opacus", "flower": "Flower", "jax": "JAX"}


def libraries_of(file: Path) -> list[str]:
    """Return the libraries that a file tests; none if it is not in a folder `libraries`."""
    words = file.stem.split("_") if file.parent.name == "libraries" else []
    return [library for word, library in LIBRARIES.items() if word in words]


class LibraryCounts:
    """Count in the process that reports."""

    def __init__(self, config: pytest.Config) -> None:
        self._root = config.rootpath
        is_part = config.getoption("part", "libraries") != "libraries"
        self._passed = Counter({} if is_part else dict.fromkeys(LIBRARIES.values(), 0))

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        for file, count in session.config.stash.get(PASSED_EARLIER, {}).items():
            self._add(file, count)

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        self._add(report.nodeid.partition("::")[0], int(report.when == "call" and report.passed))

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.OK and not all(self._passed.values()):
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for name, count in self._passed.items():
            terminalreporter.write_line(f"{name}: {count} passed" if count else f"FAILED {name}: no case passed")

    def _add(self, file: str, count: int) -> None:
        self._passed.update(dict.fromkeys(libraries_of(self._root / file), count))


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(LibraryCounts(config))
