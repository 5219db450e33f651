"""A pytest plugin that divides the files of tests into parts, by their times in tests/durations.json.

Each file is `quick`, or in one part of `rest` or `libraries`. `--part=rest` runs all the parts `rest-1`, `rest-2`, ….
`--part=core` runs the quick files, those that are only a little slower, and the stored files of every release.
`--part=newest` runs the quick files and `NEWEST`.
"""

from __future__ import annotations

import json
from collections import Counter
from functools import cache
from pathlib import Path

import pytest
from durations import KEPT, TESTS

NETWORKS = ("integration/test_core_alone.py", "released/test_released_files.py")
"""Quick files that start networks: the README's job with TensorFlow Federated, and two releases."""
NEWEST = ("unit/data/test_data_reader.py", "unit/data/test_polars_reader.py", "unit/sdk/test_workers.py")
"""Slower files that depend on details of calamine, polars and cloudpickle."""
COUNTS = {"rest": 5, "libraries": 2}
"""The number of parts of each kind of slow test. `make help` names them."""
PARTS = ("quick", *(f"{kind}-{number}" for kind, count in COUNTS.items() for number in range(1, count + 1)))
LIMIT_S = 780
"""The processor time of a part that ends within ten minutes on two cores."""
TOTAL_LIMIT_S = 3700
"""The limit on the processor time of all files together, to keep CI within its 90 minutes on two slow cores."""
_QUICK_S = 1.5
_CORE_S = 4
_UNMEASURED_S = 20  # what a new slow file is assumed to take


@cache
def measured() -> dict[str, float]:
    """Return the processor seconds of each file, by its path within tests/."""
    return json.loads(KEPT.read_text())


def files() -> list[str]:
    """Return all files of tests that CI runs, by their paths within tests/."""
    found = [*TESTS.rglob("test_*.py"), *TESTS.glob("libraries/*_cases.py")]
    return sorted(path.relative_to(TESTS).as_posix() for path in found if "node_modules" not in path.parts)


def kind_of(file: str, quick_s: float = _QUICK_S) -> str:
    """Return "quick", "rest" or "libraries". A file that was never measured is quick, unless it starts networks."""
    if file.startswith("libraries/"):
        return "libraries"
    is_slow = file.startswith(("integration/", "conformance/")) or measured().get(file, 0) > quick_s
    return "rest" if is_slow and file not in NETWORKS else "quick"


def seconds(file: str) -> float:
    """Return a file's measured processor time, or an estimate."""
    return measured().get(file, 1 if kind_of(file) == "quick" else _UNMEASURED_S)


def together(file: str) -> str:
    """Return whose work a file is: TensorFlow takes long to start, and what it has compiled serves the next file."""
    name = Path(file).stem
    if name in ("test_models_export", "test_tff_program_state", "test_tff_server_steps", "test_tff_ten_rounds"):
        return "TensorFlow: rounds"
    return "TensorFlow: trainers" if name.startswith("test_tff_") or name == "test_bad_input_tff" else file


@cache
def _work() -> Counter[str]:
    work: Counter[str] = Counter()
    for file in files():
        work[together(file)] += seconds(file)
    return work


def work_s(file: str) -> float:
    """Return the processor time of a file and of those that run together with it."""
    return _work()[together(file)]


@cache
def divided() -> dict[str, str]:
    """Return the part of each file. The longest work is assigned first, each to the part that has least so far."""
    load = dict.fromkeys(PARTS, 0.0)
    parts: dict[str, str] = {}
    chosen: dict[tuple[str, str], str] = {}
    for file in sorted(files(), key=work_s, reverse=True):
        kind = kind_of(file)
        lightest = min((part for part in PARTS if part.startswith(kind)), key=load.__getitem__)
        parts[file] = chosen.setdefault((kind, together(file)), lightest)
        load[parts[file]] += seconds(file)
    return parts


def pytest_addoption(parser: pytest.Parser) -> None:
    choices = (*COUNTS, *PARTS, "core", "newest")
    parser.addoption("--part", choices=choices, required=True, help="which files of tests to run")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if not collection_path.is_relative_to(TESTS):
        return None
    file = collection_path.relative_to(TESTS).as_posix()
    part = divided().get(file)
    if part and config.option.part == "core":
        return None if kind_of(file, _CORE_S) == "quick" or file.startswith("released/test_released_files") else True
    if part and config.option.part == "newest":
        return None if part == "quick" or file in NEWEST else True
    return True if part and config.option.part not in (part, part.partition("-")[0]) else None
