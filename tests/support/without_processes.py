"""A pytest plugin for `make check`: a test is left out at the moment in which it would start a process.

So nobody marks such tests, and none is forgotten. `make test-all` runs them all. CI does not use this plugin,
because it also skips a test that fails after such an attempt; `--only-accepted-skips` accepts none of its skips.
"""

from __future__ import annotations

import gc
import sys
import warnings
from collections.abc import Generator

import pytest

_EVENTS = ("subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn")
_REASON = "would start a process"


class Watch:
    """Keep the running test from starting processes.

    Attributes:
        running: Whether there is one.
        tried: Whether it has tried to, maybe in a thread of its own.
    """

    def __init__(self) -> None:
        self.running = self.tried = False
        sys.addaudithook(self._leave_out)

    def _leave_out(self, event: str, _arguments: tuple[object, ...]) -> None:
        if self.running and event in _EVENTS:
            self.tried = True
            pytest.skip(_REASON)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        self.running, self.tried = isinstance(item, pytest.Function), False  # and no file that is still to be read
        gc.freeze()  # a look at what was there before takes a quarter of a second
        try:
            return (yield)
        finally:
            self.running = False
            if self.tried:  # what it had opened is closed now, and not held against a later test
                with warnings.catch_warnings(action="ignore"):
                    gc.collect()
            gc.unfreeze()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Leave out a test, too, that fails because a thread of it was kept from starting a process."""
        report = yield
        if self.tried and report.failed:
            report.outcome = "skipped"
            report.longrepr = (str(item.path), 0, f"Skipped: {_REASON}")
        return report


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Watch())
