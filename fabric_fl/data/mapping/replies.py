"""Turn the answers in a web form about how to parse a table into `ReadingOptions`, and restate them as sentences.

A form field is named `KIND.KEY`. `column`, `span`, `since` and `until` choose the headers of the schema column KEY, and
`unit` and `yes` give its unit and its word for yes. `means` holds a JSON list: a column, a word, its meaning ("" for
missing), and a fourth item if that is a level. `missing` makes the word KEY a missing value, and `value` undoes that.
`answer` answers the reader's question KEY, and `change` withdraws that answer.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from fabric_fl.data.mapping.preview import ABSENT, CHECK, TablePreview
from fabric_fl.data.options import ReadingOptions, mapping_targets, merge_mappings
from fabric_fl.errors import FabricFLError

_FIELD = re.compile(r"([a-z]+)[.:](.+)", re.DOTALL)
_SENTENCES = {"decimal": "The decimal mark is “{}”", "dates": "Dates are read {}", "sheet": "The sheet “{}” is read"}


def by_kind(fields: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """Group non-empty form fields named like `unit.age` or `unit:age` into `{"unit": {"age": value}}`."""
    given: dict[str, dict[str, str]] = {}
    for name, value in fields.items():
        if value and (parts := _FIELD.fullmatch(name)):
            given.setdefault(parts[1], {})[parts[2]] = value
    return given


def apply_replies(before: ReadingOptions, fields: Mapping[str, str]) -> ReadingOptions:
    """Return a table's reading options, updated with the answers in a submitted web form. Other options are kept.

    Raises:
        FabricFLError: A field has a value that the form does not offer.
    """
    given = by_kind(fields)
    reading = _with_sources(before, given)
    yes = _values_as_lists(reading.yes) | {name: [word] for name, word in given.get("yes", {}).items()}
    no: dict[str, list[str]] = _values_as_lists(reading.no) | {name: [] for name in given.get("yes", {})}
    levels = {name: dict(meant) for name, meant in reading.levels.items()}
    missing = [*reading.missing, *given.get("missing", {})]
    for text in given.get("means", {}).values():
        name, word, answer, *is_level = _require_string_list(text, 3, 4)
        if not answer:
            missing.append(word)
        elif answer in ("yes", "no") and not is_level:
            (yes if answer == "yes" else no).setdefault(name, []).append(word)
        else:
            levels.setdefault(name, {})[word] = answer
    values = {*given.get("value", {}), *given.get("value", {}).values()}
    answers = {**reading.answers, **given.get("answer", {})}
    reading = replace(
        reading,
        units={**reading.units, **{n: u for n, u in given.get("unit", {}).items() if u != before.units.get(n)}},
        missing=tuple(word for word in dict.fromkeys(missing) if word not in values),
        decimal=fields.get("decimal") or before.decimal,
        dates=fields.get("dates") or before.dates,
        sheet=fields.get("sheet") or before.sheet,
        yes=yes,
        no=no,
        levels=levels,
        answers={key: answer for key, answer in answers.items() if key not in given.get("change", {})},
    )
    return _without_reply(reading, fields.get("undo", ""))


def apply_preview_replies(preview: TablePreview, before: ReadingOptions, fields: Mapping[str, str]) -> ReadingOptions:
    """Return a table's reading options, updated from the web form that matches its headers to the schema's columns.

    The form shows the matches that were proposed automatically. A confident match is stored even if the user did not
    change it, so that settings such as the column's unit keep referring to the same header. An uncertain match that the
    user did not change is not stored, and so remains unconfirmed.
    """
    sure = {line.header: line.name for line in preview.lines if line.header and line.state != CHECK}
    shown = {(f"column.{line.name}", preview.source(line)) for line in preview.lines}
    changed = {name: value for name, value in fields.items() if (name, value) not in shown}
    return apply_replies(replace(before, columns={**before.columns, **sure}), changed)


def in_sentences(reading: ReadingOptions, headers: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield (key, sentence) for each answer that the user gave about how to read a table, to list them on a web page.

    A sentence is, for example, "“n/a” counts as missing". The page withdraws an answer by submitting its key in the
    form field `undo`. `reading` holds the answers, and `headers` maps each schema column to its header in the table.
    """
    for name in dict.fromkeys((*reading.yes, *reading.no, *reading.levels)):
        meant = {
            word: answer
            for answer in ("yes", "no")
            for word in _values_as_lists(getattr(reading, answer)).get(name, ())
        } | dict(reading.levels.get(name, {}))
        words = ", ".join(f"“{word}” means {answer}" for word, answer in meant.items())
        yield f"words.{name}", f"In “{headers.get(name, name)}”, {words}"
    yield from ((f"missing.{word}", f"“{word}” counts as missing") for word in reading.missing)
    yield from ((f"answer.{key}", meaning) for key, meaning in reading.meanings_of_answers.items())
    yield from ((name, text.format(value)) for name, text in _SENTENCES.items() if (value := getattr(reading, name)))


def _without_reply(reading: ReadingOptions, reply: str) -> ReadingOptions:
    """Return a table's reading options without one of the user's answers, to undo it.

    `reply` identifies the answer, as `in_sentences` yields it: for example, "missing.n/a" stops "n/a" from counting as
    a missing value.
    """
    kind, _, key = reply.partition(".")
    if kind == "words":  # Keep empty entries, so that an earlier table's answers are not proposed again.
        yes, no, levels = {**reading.yes, key: []}, {**reading.no, key: []}, {**reading.levels, key: {}}
        return replace(reading, yes=yes, no=no, levels=levels)
    if kind == "missing":
        return replace(reading, missing=tuple(word for word in reading.missing if word != key))
    if kind == "answer":
        return replace(reading, answers={each: answer for each, answer in reading.answers.items() if each != key})
    nothing: dict[str, Any] = {kind: None} if kind in _SENTENCES else {}
    return replace(reading, **nothing)


def _with_sources(before: ReadingOptions, given: Mapping[str, Mapping[str, str]]) -> ReadingOptions:
    """Return reading options updated with the user's choice, in a web form, of where each schema column is read from.

    The choice is one header of the table, two date columns for a duration, or that the table lacks the column. If it
    changes, the earlier answers about that column, such as its unit, are dropped.
    """
    sources: dict[str, dict[str, str]] = {}  # By column, the mapping of each header.
    for role in ("since", "until"):
        for name, header in given.get(role, {}).items():
            sources.setdefault(name, {})[header] = f"{name}.{role}"
    for name, value in (*given.get("column", {}).items(), *given.get("span", {}).items()):
        if len(dates := _decode_string_list(value)) == 2:
            sources[name] = {dates[0]: f"{name}.since", dates[1]: f"{name}.until"}
        elif not dates:
            sources[name] = {} if value == ABSENT else {value: name}
    reading = before
    for name, source in sources.items():
        if source and all(
            meaning in mapping_targets(before.columns.get(header, "")) for header, meaning in source.items()
        ):
            continue
        reading = reading.without([name])
        columns = {
            header: merge_mappings(reading.columns.get(header, ""), meaning) for header, meaning in source.items()
        }
        reading = replace(
            reading, columns={**reading.columns, **columns}, absent=(*reading.absent, *[name] * (not source))
        )
    return reading


def _values_as_lists(given: Mapping[str, str | Sequence[str]]) -> dict[str, list[str]]:
    return {name: [words] if isinstance(words, str) else [*words] for name, words in given.items()}


def _decode_string_list(value: str) -> list[str]:
    with suppress(ValueError):
        if isinstance(texts := json.loads(value), list) and all(isinstance(text, str) for text in texts):
            return texts
    return []


def _require_string_list(value: str, *counts: int) -> list[str]:
    if len(texts := _decode_string_list(value)) not in counts:
        raise FabricFLError("this form does not come from this page", code="FL-PAGE", remedy="Reload the page.")
    return texts
