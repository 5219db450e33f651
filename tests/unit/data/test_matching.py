"""Guess from names and values which of an organisation's own columns correspond to those of a schema."""

from __future__ import annotations

import pytest

from fabric_fl.data.formats.source import CellLayout
from fabric_fl.data.mapping.matching import matches, sample_columns
from fabric_fl.data.schema import Category, Level, Number, YesNo

AGE = Number("age", low="0", high="120", unit="years", usual=("45", "70"))
SEX = Category("sex", levels=(Level("female", ("f", "w")), Level("male", ("m",))))
SIZE = Number("tumour size", low="0", high="300", unit="mm", usual=("18", "40"))
STATUS = YesNo("status")


def table(header, *rows):
    cells = [header.split(";"), *(row.split(";") for row in rows * 5)]
    return sample_columns(CellLayout("a table", cells[:50], lambda: iter(cells), explicit=True))


def test_other_languages_and_short_forms_are_found():
    own = table("Alter;Geschlecht;tsize", "52;w;21", "61;m;30", "70;w;25")

    matched = matches(own, (AGE, SEX, SIZE))

    assert {name: match.header for name, match in matched.items()} == {
        "age": "Alter",
        "sex": "Geschlecht",
        "tumour size": "tsize",
    }
    assert matched["age"].fits
    assert matched["sex"].fits
    assert not matched["tumour size"].fits  # somebody looks at it


def test_same_header_with_implausible_values_is_marked_for_review():
    own = table("age;status", "2;1", "3;2", "4;1")  # in decades, and codes that only people know

    matched = matches(own, (AGE, STATUS))

    assert (matched["age"].header, matched["age"].fits) == ("age", False)
    assert matched["status"].header == "status"


def test_unique_shared_word_in_a_header_gives_a_tentative_match():
    columns = (Number("CD4 at start", low="0", high="1000"), Number("Karnofsky score", low="0", high="100"))
    own = table("CD4 initial;Indice de Karnofsky;Mois", "52;90;3", "610;100;1", "70;80;2")

    matched = matches(own, columns)

    assert [(matched[column.name].header, matched[column.name].fits) for column in columns] == [
        ("CD4 initial", False),
        ("Indice de Karnofsky", False),
    ]
    both = table("CD4 initial;CD4 final", "52;90", "610;100", "70;80")
    assert matches(both, columns[:1])["CD4 at start"].header is None


def test_values_without_a_similar_header_give_no_match():
    assert matches(table("x1;x2", "52;yes", "61;no"), (AGE, STATUS))["age"].header is None


def test_two_candidate_columns_are_marked_for_review():
    matched = matches(table("Age;Alter", "52;51", "61;63", "70;44"), (AGE,))

    assert matched["age"].header == "Age"
    assert not matched["age"].fits


def test_previously_matched_header_is_matched_again():
    own = table("v7;age", "52;1", "61;2", "70;3")

    assert matches(own, (AGE,), {"age": "v7"})["age"].header == "v7"
    assert matches(own, (AGE,), {"age": "v8"})["age"].header == "age"  # another export


@pytest.mark.parametrize(("header", "cell"), [("Gewicht [kg]", "3.2"), ("Gewicht [lb]", "7.1"), ("Gewicht", "3200")])
def test_matching_converts_the_unit_in_a_header(header, cell):
    weight = Number("birth weight", ("gewicht",), low="200", high="7000", unit="g", units={"kg": "1000", "lb": "453.6"})

    match = matches(table(f"{header};x", f"{cell};1", f"{cell};2"), (weight,))["birth weight"]

    assert (match.header, match.fits) == (header, True)
