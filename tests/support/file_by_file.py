"""A pytest plugin for tests side by side: each process imports the files that it tests, and no other.

pytest-xdist has every process import all files before the first test runs, which takes longer than most of the tests.
Here a file is one item until its turn has come. Whoever chooses tests by name or by mark gets them as ever, because
they are not known before the files are read.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from pathlib import Path
from types import ModuleType

import pytest
from hypothesis.internal.conjecture import providers
from hypothesis.internal.constants_ast import Constants, constants_from_module

ROOT = Path(__file__).parents[2]
PRODUCT = ("fabric_fl", "hlf", "chaincode", "device")


class Unread(pytest.Item):
    """All tests of a file that is not imported yet."""

    def read(self) -> list[pytest.Item]:
        """Return its tests; what keeps the file from being imported is reported as ever."""
        file = self.parent
        assert file is not None
        module = pytest.Module.from_parent(file.parent, path=self.path)
        tests = list(self.session.genitems(module))
        self.config.hook.pytest_collection_modifyitems(session=self.session, config=self.config, items=tests)
        return tests

    def runtest(self) -> None:
        """Pytest wants one. `FileByFile` runs the tests in its place."""


class UnreadFile(pytest.File):
    def collect(self) -> Iterator[Unread]:
        unread = Unread.from_parent(self, name="tests")
        unread.add_marker(pytest.mark.timeout(0))  # each test has its own
        yield unread


class FileByFile:
    """What happens in each process that tests."""

    def pytest_pycollect_makemodule(self, module_path: Path, parent: pytest.Collector) -> UnreadFile:
        return UnreadFile.from_parent(parent, path=module_path)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
        if not isinstance(item, Unread):
            return None
        items = item.session.items
        place = items.index(item)
        for test, following in pairwise([*item.read(), nextitem]):
            items[place] = test  # pytest-xdist compares what is reported with the item that it has sent
            item.config.hook.pytest_runtest_protocol(item=test, nextitem=following)
            if item.session.shouldfail or item.session.shouldstop:
                break
        items[place] = item
        return True


class Progress:
    """What happens in the process that reports: pytest is told so many tests that it shows the share of files begun."""

    def __init__(self, session: pytest.Session) -> None:
        self._session, self._all = session, 0
        self._tests: set[str] = set()
        self._files: set[str] = set()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._all = self._all or self._session.testscollected  # an item for each file so far
        self._tests.add(report.nodeid)
        self._files.add(report.nodeid.partition("::")[0])
        self._session.testscollected = len(self._tests) * self._all // len(self._files)


@cache
def constants_of_the_product() -> Constants:
    """Return the numbers and words in all its files."""
    constants = providers._local_constants  # empty, and in order
    for path in sorted(path for folder in PRODUCT for path in (ROOT / folder).rglob("*.py")):
        module = ModuleType(path.stem)
        module.__file__ = str(path)
        read = constants_from_module(module)
        for kind in ("integers", "floats", "bytes", "strings"):
            getattr(constants, kind).update(getattr(read, kind))
    return constants


def chosen(config: pytest.Config) -> bool:
    """Return whether the run is one of single tests."""
    return bool(config.option.keyword or config.option.markexpr or any("::" in given for given in config.args))


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput") and not chosen(config):
        config.pluginmanager.register(FileByFile())
        # Hypothesis draws constants from the loaded modules, so examples would depend on which files share a process.
        # It has no setting for this. `setattr` fails if a later version renames the function.
        pytest.MonkeyPatch().setattr(providers, "_get_local_constants", constants_of_the_product)


def pytest_sessionstart(session: pytest.Session) -> None:
    if not hasattr(session.config, "workerinput") and not chosen(session.config):
        session.config.pluginmanager.register(Progress(session))
        constants_of_the_product()  # Hypothesis keeps them on disk, where the processes that test find them
