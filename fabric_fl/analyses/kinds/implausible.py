"""What an organisation is asked about its own table before it takes part: errors that no regression corrects."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from fabric_fl._words import capitalised
from fabric_fl.analyses.kinds.sentences import Scale, with_level
from fabric_fl.analyses.report import counted
from fabric_fl.data.errors import TableError
from fabric_fl.data.question import POSSIBLE, RECORDED, SEVERAL_ROWS, Question
from fabric_fl.data.spoken import spoken
from fabric_fl.data.table import Table
from fabric_fl.data.terms import Terms

_UNLIKELY = 0.001
_MANY = 100  # So many people without the outcome are asked about before others' counts are known.
_EXPECTED = 10


def several_rows(table: Table, *, must_answer: bool) -> Iterator[Question]:
    """Yield the question whether a patient's rows are periods, which bias a time to an event if they count from 0."""
    if table.groups is not None and (people := int(np.count_nonzero(np.bincount(table.by_group()) > 1))):
        have = f"{counted(people, 'patient')} {'has' if people == 1 else 'have'}"
        text = f"{have} several rows. Are these successive periods, or parallel observations, such as two eyes?"
        yield Question.of(SEVERAL_ROWS, text, assumed="" if must_answer else "parallel")


def no_outcome(table: Table, terms: Terms, columns: Sequence[str]) -> Iterator[Question]:
    """Yield questions about a yes-or-no outcome that never occurs: in the whole table, or in one category."""
    target = terms.schema.target
    name, known, occurred = spoken(target), table.given(target), table.values[target] == 1
    people, outcomes = int(known.sum()), int(occurred.sum())
    if not outcomes:
        _, no, yes = (0, 0, 0) if terms.counts is None else terms.counts[target]
        risk = yes / max(yes, yes + no - people, 1)
        if people >= _MANY if not risk else risk < 1 and people * math.log1p(-risk) < math.log(_UNLIKELY):
            others = f", but in {Scale.of_risks([risk]).value(risk)} elsewhere" if risk else ""
            text = f"{capitalised(name)} occurred in none of your {people:,} people{others}. Was it recorded?"
            yield Question.of(f"{target}:{RECORDED}", text, assumed="yes")
        return
    for column in map(terms.schema.column, columns):
        for value, level in enumerate(column.answers):
            members = known & (table.values[column.name] == value)
            if members.sum() * outcomes >= _EXPECTED * people and not (members & occurred).any():
                whom = f"your {int(members.sum()):,} people {with_level(column, level)}"
                text = f"{capitalised(name)} occurred in none of {whom}. Is it possible in them?"
                yield Question.of(f"{column.name}:{POSSIBLE}", text, assumed="yes")
                break


def require_acceptable(question: Question, answers: Mapping[str, str]) -> None:
    """Reject a table if its owner's answer shows that it would bias the result.

    Raises:
        TableError: FL-DATA-DESIGN.
    """
    column, _, kind = question.key.rpartition(":")
    message, remedy = {
        (SEVERAL_ROWS, "periods"): (
            "your rows are successive periods, but this analysis counts each row from time 0",
            "Add a table with one row per patient, or ask the creator to name each row's start with `from`.",
        ),
        (RECORDED, "no"): (
            f"your table does not record {column}, so all of your people would count as free of it",
            "Add a table that records it, or do not take part.",
        ),
        (POSSIBLE, "no"): (
            f"the outcome is impossible in one category of {column}, so these people would distort all risks",
            "Remove them from your table, and ask the creator to tell the other organisations to do the same.",
        ),
    }.get((kind, answers[question.key]), ("", ""))
    if message:
        raise TableError(message, code="FL-DATA-DESIGN", remedy=remedy)
