"""Words such as NA in a category whose level `other` takes any word."""

import pandas as pd
import pytest

from fabric_fl.analyses.questions.columns import parse_schema
from fabric_fl.data import ReadingOptions, examine
from fabric_fl.data.values import missing_in

SCHEMA = """
target: outcome
columns:
- {name: age, kind: number, low: 0, high: 110}
- {name: ward, kind: category, levels: [%s, medicine, {name: other, aliases: ["*"]}]}
- {name: outcome, kind: yes-no}
"""
OTHER = 2


@pytest.fixture
def read(tmp_path):
    """Read a table whose first record has a given word as its ward; return that record's level and the questions."""

    def examined(word, *, first="surgery", below="", **options):
        rows = [f"{20 + n},{'medicine' if n else word},{n % 2}" for n in range(40)]
        (file := tmp_path / "table.csv").write_text("\n".join(["age,ward,outcome", *rows, below]))
        seen = examine(file, parse_schema(SCHEMA % first), ReadingOptions(**options))
        assert (seen.problems, len(seen.table)) == ((), 40)
        wards = seen.table.values["ward"]
        return None if wards[0] == missing_in(wards) else wards[0], [question.key for question in seen.questions]

    return examined


@pytest.mark.parametrize("word", ["NA", "N/A", "NULL", "\\N", "<NA>", ".", "unknown"])
def test_the_owner_is_asked_and_without_an_answer_the_word_is_read_as_before(read, word):
    key = f"ward:{word.lower()}"

    assert read(word) == (OTHER, [key])
    assert read(word, answers={key: "missing"}) == (None, [])
    assert read(word, answers={key: "other"}) == (OTHER, [])


def test_nothing_is_asked_about_a_word_whose_meaning_is_known(read):
    assert read("NA", first="NA") == (0, [])
    assert read("NA", missing=("NA",)) == (None, [])
    assert read("NA", levels={"ward": {"NA": "medicine"}}) == (1, [])
    assert read("urology") == (OTHER, [])


def test_a_row_that_is_no_record_raises_no_question(read):
    assert read("surgery", below="Total,-,") == (0, [])


def test_a_data_frame_raises_the_same_question():
    frame = pd.DataFrame(
        {"age": range(20, 60), "ward": pd.Categorical(["NULL", "medicine"] * 20), "outcome": [0, 0, 1, 1] * 10}
    )

    (question,) = examine(frame, parse_schema(SCHEMA % "surgery")).questions

    assert "--answer ward:null=missing" in question.sentence
