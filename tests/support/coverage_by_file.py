"""A pytest plugin for `make coverage`: the report names the files of tests that reach each line."""

from __future__ import annotations

import os

import pytest
from coverage import Coverage


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    file = item.nodeid.partition("::")[0]
    os.environ["COVERAGE_TEST_FILE"] = file  # for the processes that the test starts
    Coverage.current().switch_context(file)
