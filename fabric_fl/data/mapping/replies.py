"""Turn replies to a `TablePreview` into reading options, and describe these options in sentences."""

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
    """Return the filled fields that are named like `unit.age` or `unit:age`, by the first part and then by the rest."""
    given: dict[str, dict[str, str]] = {}
    for name, value in fields.items():
        if value and (parts := _FIELD.fullmatch(name)):
            given.setdefault(parts[1], {})[parts[2]] = value
    return given


def apply_replies(before: ReadingOptions, fields: Mapping[str, str]) -> ReadingOptions:
    """Return reading options with the replies of a form. What the form does not mention stays.

    Raises:
        FabricFLError: A field has a value that no page offers.
    """
    given = by_kind(fields)
    reading = _with_sources(before, given)
    yes = _lists(reading.yes) | {name: [word] for name, word in given.get("yes", {}).items()}
    no = _lists(reading.no) | {name: [] for name in given.get("yes", {})}
    levels = {name: dict(meant) for name, meant in reading.levels.items()}
    missing = [*reading.missing, *given.get("missing", {})]
    for text in given.get("means", {}).values():
        name, word, answer, *is_level = _texts(text, 3, 4)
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
    return _undone(reading, fields.get("undo", ""))


def apply_preview_replies(preview: TablePreview, before: ReadingOptions, fields: Mapping[str, str]) -> ReadingOptions:
    """Return what `apply_replies` returns, for a form that lists where the table has each column.

    A match that the form leaves as it was shown is kept, so that the replies about a column stay with its header. A
    guess stays a guess.
    """
    sure = {line.header: line.name for line in preview.lines if line.header and line.state != CHECK}
    shown = {(f"column.{line.name}", preview.source(line)) for line in preview.lines}
    changed = {name: value for name, value in fields.items() if (name, value) not in shown}
    return apply_replies(replace(before, columns={**before.columns, **sure}), changed)


def in_sentences(reading: ReadingOptions, headers: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield each reply as the value of the field `undo` that withdraws it, and as a sentence.

    Args:
        reading: The replies.
        headers: By column, its header in the table.
    """
    for name in dict.fromkeys((*reading.yes, *reading.no, *reading.levels)):
        meant = {
            word: answer for answer in ("yes", "no") for word in _lists(getattr(reading, answer)).get(name, ())
        } | dict(reading.levels.get(name, {}))
        words = ", ".join(f"“{word}” means {answer}" for word, answer in meant.items())
        yield f"words.{name}", f"In “{headers.get(name, name)}”, {words}"
    yield from ((f"missing.{word}", f"“{word}” counts as missing") for word in reading.missing)
    yield from ((f"answer.{key}", meaning) for key, meaning in reading.meanings_of_answers.items())
    yield from ((name, text.format(value)) for name, text in _SENTENCES.items() if (value := getattr(reading, name)))


def _undone(reading: ReadingOptions, reply: str) -> ReadingOptions:
    kind, _, key = reply.partition(".")
    if kind == "words":  # empty replies stay, so that those of an earlier table do not return
        yes, no, levels = {**reading.yes, key: []}, {**reading.no, key: []}, {**reading.levels, key: {}}
        return replace(reading, yes=yes, no=no, levels=levels)
    if kind == "missing":
        return replace(reading, missing=tuple(word for word in reading.missing if word != key))
    if kind == "answer":
        return replace(reading, answers={each: answer for each, answer in reading.answers.items() if each != key})
    nothing: dict[str, Any] = {kind: None} if kind in _SENTENCES else {}
    return replace(reading, **nothing)


def _with_sources(before: ReadingOptions, given: Mapping[str, Mapping[str, str]]) -> ReadingOptions:
    """Return the options with the headers that a form has chosen. A column that moves loses its other replies."""
    sources: dict[str, dict[str, str]] = {}  # By column, the mapping of each header.
    for role in ("since", "until"):
        for name, header in given.get(role, {}).items():
            sources.setdefault(name, {})[header] = f"{name}.{role}"
    for name, value in (*given.get("column", {}).items(), *given.get("span", {}).items()):
        if len(dates := _decoded(value)) == 2:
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


def _lists(given: Mapping[str, str | Sequence[str]]) -> dict[str, list[str]]:
    return {name: [words] if isinstance(words, str) else [*words] for name, words in given.items()}


def _decoded(value: str) -> list[str]:
    """Return the texts that `as_value` has joined; none for any other value."""
    with suppress(ValueError):
        if isinstance(texts := json.loads(value), list) and all(isinstance(text, str) for text in texts):
            return texts
    return []


def _texts(value: str, *counts: int) -> list[str]:
    if len(texts := _decoded(value)) not in counts:
        raise FabricFLError("this form does not come from this page", code="FL-PAGE", remedy="Reload the page.")
    return texts
