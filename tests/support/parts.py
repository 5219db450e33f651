"""A pytest plugin that divides the files of tests in two: `--part=quick` for `make test`, and `--part=rest`.

Each file is in exactly one part.
"""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path

import pytest
from durations import KEPT

TESTS = Path(__file__).parents[1]
NETWORKS = (
    "integration/test_buttons_browser.py",
    "integration/test_masked_network.py",
    "integration/test_network_tables.py",
    "integration/test_sdk_tff.py",
    "released/test_released_files.py",
)
"""Files that start real networks and are among the quick tests all the same."""
_QUICK_S = 4


@cache
def measured() -> dict[str, float]:
    """Return the processor seconds of each file, as `make test-durations` measured them."""
    return json.loads(KEPT.read_text())


def is_quick(path: Path) -> bool:
    """Return whether a file belongs to `make test`. One that was never measured does, unless it starts networks."""
    name = path.relative_to(TESTS).as_posix()
    if name.startswith(("integration/", "conformance/")) or name in NETWORKS:
        return name in NETWORKS
    return measured().get(name, 0) <= _QUICK_S


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", choices=("quick", "rest"), required=True, help="which files of tests to run")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if collection_path.match("test_*.py") and is_quick(collection_path) != (config.option.part == "quick"):
        return True
    return None
