"""Define the questions that a table's owner is asked about ambiguous data, and the meaning of each possible answer.

Commands, programs and web pages ask the same questions. The answers are kept in `ReadingOptions.answers`, by a key
such as `hidden-rows` for the whole table or `platelets:999` for one column.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Self
from zoneinfo import available_timezones

from fabric_fl._util.waivers import HOLDOUT_SHARE, SINGLE_RECORD
from fabric_fl.data.words import PLACEHOLDERS

HIDDEN_ROWS, REPEATED_ROWS, ROWS = "hidden-rows", "repeated-rows", "rows"
STRUCK_ROWS, UNEVEN_ROWS, QUOTED_ROWS = "struck-rows", "uneven-rows", "quoted-rows"
UNITS, SIGNS, LIMITS = "units", "signs", "limits"
"""Key suffixes of the questions about an unused column that may hold another column's units, signs, or < and >."""
POSITIVE = "positive"
"""Key suffix of the question whether amounts that the schema allows to be negative are all positive."""
DAY_NUMBERS, PARTIAL_DATES = "day-numbers", "partial-dates"
UNIT, PERCENT, CLOCK, FLAGS, ORDER = "unit", "percent", "clock", "flags", "order"
ZONE = "zone"
"""Key suffix of the question in which time zone a column's times in UTC have their day."""
SAME_PATIENTS = "same-patients"
"""Key prefix of the question whether a table holds a population's patients: `same-patients:heart-failure`."""
SEVERAL_ROWS, RECORDED, POSSIBLE = "several-rows", "recorded", "possible"
ACCEPT = "accept"
ALL_SHEETS = "*"
"""Stands for all sheets that have the same columns. Spreadsheets allow this character in no sheet's name."""

LEAKS = {
    SINGLE_RECORD: "you accept that this result and an earlier one can reveal one person's values",
    HOLDOUT_SHARE: "you accept that, despite noise, the number of your training records can reveal an outcome",
}
"""The leaks that an answer can accept, so that an approved page shows it, each with the meaning of that answer."""

_OF_TABLE = {
    **{leak: {ACCEPT: meaning} for leak, meaning in LEAKS.items()},
    HIDDEN_ROWS: {"exclude": "hidden rows are excluded", "include": "hidden rows are included"},
    STRUCK_ROWS: {"exclude": "struck-out rows are excluded", "include": "struck-out rows are included"},
    UNEVEN_ROWS: {"correct": "rows with another number of cells are read from the left, as they are"},
    QUOTED_ROWS: {
        "rows": "each line of the file is a row, whatever quotation marks it has",
        "cell": "the lines between two quotation marks are the text of one cell",
    },
    REPEATED_ROWS: {"exclude": "copies of a row are excluded", "include": "equal rows count as different records"},
    ROWS: {
        "counts": "each row stands for as many records as its count says",
        "visits": "the rows of one person are combined into one record",
        "records": "each row is one record",
    },
    SEVERAL_ROWS: {
        "periods": "a person's rows are successive periods",
        "parallel": "a person's rows count as parallel observations",
    },
    DAY_NUMBERS: {
        "excel": "dates are days since 1900, as in Excel",
        "sas": "dates are days since 1960, as in SAS and Stata",
        "r": "dates are days since 1970, as in R",
    },
    PARTIAL_DATES: {
        "middle": "a date without a day counts as the middle of its month or year",
        "missing": "a date without a day counts as missing",
    },
}
_OF_COLUMN = {
    UNIT: {"same": "the numbers in {name} are used as they are"},
    PERCENT: {"shown": "46% in {name} is read as 46", "fraction": "46% in {name} is read as 0.46"},
    CLOCK: {
        "hours": "36:15 in {name} is read as hours and minutes",
        "minutes": "36:15 in {name} is read as minutes and seconds",
    },
    RECORDED: {"yes": "{name} counts as recorded", "no": "{name} was not recorded, so you do not take part"},
    POSSIBLE: {
        "yes": "the outcome counts as possible in each category of {name}",
        "no": "the outcome is impossible in a category of {name}, so the plan must exclude its people",
    },
    UNITS: {"convert": "numbers are converted from the unit or currency in {name}", "ignore": "{name} is ignored"},
    SIGNS: {
        "debit": "numbers with a debit or a minus in {name} are negative",
        "credit": "numbers with a credit or a plus in {name} are negative",
        "ignore": "{name} is ignored",
    },
    POSITIVE: {"yes": "all amounts in {name} count as positive"},
    LIMITS: {"missing": "numbers with < or > in {name} count as missing", "ignore": "{name} is ignored"},
    FLAGS: {"ignore": "H and L after a number in {name} are ignored"},
    ORDER: {
        "swapped": "day and month in {name} are swapped back",
        "correct": "the dates in {name} are used as they are",
    },
}
_OF_CODE = {"missing": "{kind} in {name} counts as missing", "value": "{kind} in {name} counts as a value"}
_OF_PLACEHOLDER = {
    "missing": "“{kind}” in {name} counts as missing",
    "other": "“{kind}” in {name} counts as the level for all other words",
}
_OF_POPULATION = {
    "yes": "some are also in {kind}, so the analyses are compared",
    "no": "none are in {kind}",
    "unknown": "some may also be in {kind}, so the analyses are compared",
}
_CODE = re.compile(r"-?[0-9]{1,15}(\.[0-9]{1,9})?")


def without_options(text: str) -> str:
    """Shorten an error message for a web page, by cutting off the advice that applies only to the command line.

    The message ends before the first clause that names an option such as `--unit`, or a setting in the schema file.
    """
    option = re.search(r"(?<![\w-])--[a-z]|`\w+: \w+` in the schema", text)
    if option is None:
        return text
    ends = [end.start() for end in re.finditer(r"[:;.] |(?<=\?) ", text[: option.start()])]
    return text[: ends[-1]] if ends else ""


def meanings_of(key: str) -> dict[str, str]:
    """Return the possible answers to the question with this key, each with its meaning; none if the key is unknown."""
    name, _, kind = key.rpartition(":")
    known = (_OF_CODE if _CODE.fullmatch(kind) else _OF_COLUMN.get(kind, {})) if name else _OF_TABLE.get(kind, {})
    known = _OF_PLACEHOLDER if name and kind in PLACEHOLDERS else known
    known = _of_zone() if name and kind == ZONE else known
    known = _OF_POPULATION if name == SAME_PATIENTS else known
    return {answer: meaning.format(name=name, kind=kind) for answer, meaning in known.items()}


@cache
def _of_zone() -> dict[str, str]:
    zones = sorted(available_timezones() - {"localtime", "Factory"})  # These two are files, but no places.
    return {zone: f"the times in {{name}} count on the day that they have in {zone}" for zone in zones}


@dataclass(frozen=True)
class Clarification:
    """A question to a table's owner about an ambiguity in the table.

    Attributes:
        text: The question. It names no option and quotes no record, so that pages and logs can show it.
        key: What the answer is about, such as `hidden-rows`, or the column whose unit is asked for.
        choices: The possible answers, each with its meaning.
        option: The option that takes the answer: answer, unit, sheet, decimal, dates or population.
        assumed: The answer by which the table is read until its owner answers; "" if the table is rejected until then.
    """

    text: str
    key: str
    choices: Mapping[str, str] = field(hash=False)
    option: str = "answer"
    assumed: str = ""

    @classmethod
    def of(cls, key: str, text: str, *answers: str, assumed: str = "") -> Self:
        """Build a question for a table's owner, who answers it with the option `--answer KEY=ANSWER`.

        `answers` limits the choices; by default, all answers that are known for `key` are offered.
        """
        known = meanings_of(key)
        return cls(text, key, {answer: known[answer] for answer in answers or known}, assumed=assumed)

    @property
    def remedy(self) -> str:
        """Return a sentence that lists the command-line option for each possible answer, with its meaning."""
        ways = (
            f"--{self.option} {shlex.quote(f'{self.key}={answer}' if self.key else answer)} ({meaning})"
            for answer, meaning in self.choices.items()
        )
        return f"Answer with {' or '.join(ways)}"

    @property
    def sentence(self) -> str:
        """Return the question for a terminal or log, with how to answer it and what is assumed without an answer."""
        until = f". Without an answer, {self.choices[self.assumed]}" if self.assumed else ""
        return f"{self.text} {self.remedy}{until}"
