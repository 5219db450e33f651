"""How each row of `tests/released/objects.py` must end: as in 0.7.0, unless it is listed here.

Since 0.10.0, an object that a task has trained ends with the global model, and `first.model` is then a copy.
"""

import subprocess
import sys
from collections import defaultdict
from functools import cache
from pathlib import Path

RELEASED = Path(__file__).parents[1] / "released"
_KERAS = ("keras2", "keras3")

AS_IN_0_8_0 = {
    *(f"{keras}/described" for keras in _KERAS),  # 0.7.0 rejects `model=` in such a task.
    *(f"{keras}/no get_config" for keras in _KERAS),  # In 0.7.0, the result is a copy that computes something else.
    "torch/lambda that calls the original",  # the same
}
_TWICE = {"'forward': 1": "'forward': 2"}
AS_ONE_MODEL = {
    **{f"{keras}/dict of models": (f"{keras}/own fit", {"Functional": "dict of Functional"}) for keras in _KERAS},
    "torch/dict of modules": ("torch/module", {"Net": "dict of Net", **_TWICE}),
    "torch/list of modules": ("torch/hook", {"Net": "list of Net", **_TWICE}),
}
"""0.7.0 rejects several models, and 0.8.0 replaces their result. Each ends as a row of 0.7.0, with other words."""
WITHOUT_COPY = {*(f"{keras}/no get_config" for keras in _KERAS), "torch/lambda that calls the original"}
FURTHER_WORDS = {
    "torch/new head": {"at 1.0 with 4 arrays, the first at 1.5": "at 0.5 with 4 arrays, the first at 0.5"},
    "torch/unfrozen layer": {"at 1.0 with 2 arrays, the first at 1.5": "at 0.0 with 2 arrays, the first at 0.5"},
    "torch/builder of a lambda that calls the original": {"calls {}": "calls {'forward': 3}"},
}
"""What else changes in the fourth line of these rows, where `first.model` is replaced."""


def by_row(text):
    rows = defaultdict(list)
    for line in text.splitlines():
        row, _, facts = line.partition(" | ")
        rows[row].append(facts)
    return dict(rows)


@cache
def recorded(version):
    return by_row((RELEASED / version / "objects.txt").read_text())


def rows_of(*libraries):
    return [row for row in recorded("60132709") if row.partition("/")[0] in libraries]


def expected(row):
    source, words = AS_ONE_MODEL.get(row, (row, {}))
    lines = recorded("94fbfe3d" if row in AS_IN_0_8_0 else "60132709")[source]
    for old, new in words.items():
        lines = [line.replace(old, new) for line in lines]
    *earlier, both, afterwards = lines
    if afterwards.endswith("has other weights") and row not in WITHOUT_COPY:
        both = _with_first_tasks_model(row, both)
    return [*earlier, both, afterwards.replace("has other weights", "is the global model")]


def _with_first_tasks_model(row, line):
    """Return the fourth line since 0.10.0. Before, `first.model` had the local weights of the second task."""
    words = FURTHER_WORDS.get(row, {}) | {"at 1.5;": "at 0.5;", "earlier object: True": "earlier object: False"}
    if "built-in loop" in row:  # Each result's module is checked with one call.
        words |= _TWICE
    for old, new in words.items():
        line = line.replace(old, new)
    return line


@cache
def _run(rows):
    done = subprocess.run([sys.executable, RELEASED / "objects.py", *rows], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return by_row(done.stdout), done.stderr


def check_row(row, rows, in_ci):
    """Compare a row with its record. One process runs CI's rows, and one for each library runs its others."""
    library = row.partition("/")[0]
    others = (each for each in rows if each not in in_ci and each.startswith(f"{library}/"))
    observed, log = _run(tuple(in_ci if row in in_ci else others))
    assert observed[row] == expected(row), log if "raises" in observed[row][-1] else ""
