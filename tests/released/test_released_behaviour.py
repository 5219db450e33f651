"""What a program could observe of a release is still so, unless upgrading.md announces the change."""

import subprocess
import sys
from pathlib import Path

import pytest

HERE = Path(__file__).parent
RECORDS = sorted(HERE.glob("*/behaviour.txt"))
ANNOUNCED = {
    "on_wait gets as argument 0: str": "`on_wait` gets a subclass of `str`",
    "on_wait's notices are logged: False": "Its warnings are also logged",
    "private/done/kept.json": "no longer writes `kept.json`",
    "private/done/horizon.json": "`expired.json` replaces `horizon.json`",
    "a log record's msg has its text: False": "has its text in `msg` again",
    "passes over the data: 2": "hashes arrays and DataFrames only if a declaration has their size",
}
"""How each fact that is gone begins, with the words of upgrading.md that announce it."""


@pytest.fixture(scope="module")
def gone():
    done = subprocess.run([sys.executable, HERE / "behaviour.py"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return {fact for record in RECORDS for fact in record.read_text().splitlines()} - set(done.stdout.splitlines())


def test_no_fact_is_gone_without_an_announcement(gone):
    assert sorted(fact for fact in gone if not fact.startswith(tuple(ANNOUNCED))) == []


@pytest.mark.parametrize(("start", "words"), ANNOUNCED.items())
def test_each_exception_is_needed_and_announced(gone, start, words):
    assert any(fact.startswith(start) for fact in gone)
    assert words in (HERE.parents[1] / "docs/operate/upgrading.md").read_text()


def test_each_release_since_0_6_0_has_its_facts():
    assert [record.parent for record in RECORDS] == sorted(file.parent for file in HERE.glob("*/built-in.json"))
