"""The preview page, which shows what would leave the organisation."""

import re
from dataclasses import replace
from html import unescape

import pytest
from specifications import specification

from fabric_fl.data import read_schema
from fabric_fl.data.schema import GroupColumn
from fabric_fl.web.views.preview import Preview
from fl_chaincode import canonical
from fl_chaincode.training import spec_parser

SCHEMA = """\
columns:
- {name: age, kind: number, unit: years, low: 0, high: 128}
- {name: ward, kind: category, levels: [north, south]}
- {name: <b>died</b>, kind: yes-no}
target: <b>died</b>
"""


def specified(**changes):
    return spec_parser.specification("task", canonical.encode(specification(**changes)).decode())


@pytest.fixture
def page(tmp_path):
    (tmp_path / "schema.yaml").write_text(SCHEMA)
    schema = read_schema(tmp_path / "schema.yaml")
    counts = {"age": (0, *[0] * 31, 30, *[0] * 32), "ward": (12, 18, 0, 0), "<b>died</b>": (0, 30, 0)}
    plain = specified(id="sepsis", model={**specification()["model"], "size": 4000})
    return Preview(
        *(
            "ward 7.csv",
            "Org1MSP",
            plain,
            False,
            schema,
            counts,
            True,
            30,
            6,
            ["name", "remark"],
            {"Org1MSP": "City Hospital"},
        ),
        *("2026-12-22", "fabric-fl data preview 'ward 7.csv'"),
    )


def text_of(page):
    return " ".join(unescape(re.sub(r"<style.*?</style>|<[^>]+>", " ", page.to_html(), flags=re.DOTALL)).split())


def test_the_page_says_what_is_sent_in_words_and_numbers(page):
    text = text_of(page)
    assert "From ward 7.csv: 30 complete records, and 6 held-out records" in text
    assert "They were sent before, and are sent again as they were" in text
    assert "about 1 000 numbers" in text
    assert "Other columns are not sent (name, remark)" in text
    assert "age about 62 to 64 years 30" in text
    assert "ward no value 12 rare ones together 18" in text
    assert "<b>died" not in page.to_html()
    assert "<b>died</b> (to be predicted) no 30" in text


def test_preview_mentions_no_counts_for_a_task_without_them(page):
    text = text_of(replace(page, counts={}))
    assert "What is sent In each round: an update of the model" in text
    assert "counts" not in text


def test_preview_mentions_the_privacy_budget_of_a_task_with_noise(page):
    noisy = specified(purpose="credit", privacy={"batches": 1, "clip": "1", "noise": "8"})
    text = text_of(replace(page, task=noisy))
    assert "About a single record, no more than the organisation's privacy budget for credit allows" in text
    assert "An expert" not in text


def test_preview_names_who_can_read_the_counts(page):
    assert "The counts of City Hospital: City Hospital, Org2MSP, Org3MSP." in text_of(page)
    masked = specified(masking={"groups": 1}, min_updates=3, scoring={"rule": "standing"})
    assert "The counts of City Hospital: nobody, only the totals" in text_of(replace(page, task=masked))
    assert "Any two of these together can read what the third one sends" in text_of(replace(page, task=masked))


def test_preview_says_that_the_patient_id_column_is_not_sent(page):
    text = text_of(replace(page, schema=replace(page.schema, group=GroupColumn("case <no>"))))
    assert "Whose record it is: case <no> only keeps each person's records together, and is not sent." in text
    assert "Whose record it is" not in text_of(page)
