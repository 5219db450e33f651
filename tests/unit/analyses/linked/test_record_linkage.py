"""Normalisation of the identifiers that link records, and the minimum number of people."""

from __future__ import annotations

import pytest

from fabric_fl.analyses.linked.record_linkage import normalise
from fabric_fl.analyses.linked.regressions import columns_with, people_for


@pytest.mark.parametrize(
    ("kind", "word", "spellings", "hashed"),
    [
        ("name", "family", ["Müller", "MUELLER", "Muller", " mu\N{COMBINING DIAERESIS}ller "], "muller"),
        ("name", "family", ["O\N{RIGHT SINGLE QUOTATION MARK}Neill", "O'NEILL", "Oneill"], "oneill"),
        ("name", "family", ["Groß", "GROSS", "gross"], "gross"),
        ("name", "family", ["Łukasz-Ørsted", "lukasz orsted"], "lukaszorsted"),
        ("name", "family", ["Иванов", "ИВАНОВ"], "иванов"),
        ("name", "first", ["Anna Maria", "Anna-Lena", "ANNA"], "anna"),
        ("number", "insured", ["0012 345-a", "12345A", "12.345/A", "\N{FULLWIDTH DIGIT ONE}2345a"], "12345A"),
    ],
)
def test_spellings_of_one_identifier_normalise_to_the_same_key(kind, word, spellings, hashed):
    assert {normalise(kind, word, text) for text in spellings} == {hashed}


def test_empty_identifier_gives_no_key():
    assert normalise("number", "insured", " 000-0 ") == ""
    assert normalise("name", "family", " ... ") == ""


@pytest.mark.parametrize(("columns", "people"), [(1, 1000), (5, 1050), (14, 6000), (25, 17550)])
def test_there_are_fifty_people_for_each_sum(columns, people):
    assert people_for(columns) == people
    assert columns_with(people) >= columns
    assert columns_with(people - 1) < columns or people == 1000
