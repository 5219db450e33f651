"""A pytest plugin for `make coverage`: the report names the files of tests that reach each line."""

from __future__ import annotations

import os

import pytest
from coverage import Coverage

_VARIABLE = "COVERAGE_TEST_FILE"  # Processes that a test starts take their context from it; see pyproject.toml.


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    file = item.nodeid.partition("::")[0]
    if file != os.environ.get(_VARIABLE):
        os.environ[_VARIABLE] = file
        Coverage.current().switch_context(file)
