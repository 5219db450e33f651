"""What a task asks of its participants, in numbered sentences: before it is sent, and for whoever approves it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from fabric_fl.data.plan import Plan
from fabric_fl.data.schema import Category, Column, Number, Schema, YesNo
from fabric_fl.data.spoken import had_none, spoken
from fabric_fl.data.terms import Terms
from fabric_fl.explain.outcome import terms_of
from fabric_fl.explain.reading import who_reads
from fabric_fl.ledger.names import all_of, called, date_in_words, in_words, listed
from fl_chaincode.records import Task

_COMPARED: Mapping[str, str] = {
    "logistic": "the odds of {target}",
    "linear": "the mean of {target}",
    "poisson": "how often {target} happens",
    "cox": "how soon {target} comes",
}
_OTHERS: Mapping[str, str] = {
    "survival": "of each group it is told how many of 100 {none} after each time",
    "summary": "means, shares and correlations of all columns are told",
    "trees": "trees learn to foretell {target}, and are tested on records that they have not seen",
}


def planned(task: Task) -> tuple[str, ...]:
    """Return the plan of a task in clauses, in which `named` calls organisations by their names."""
    terms = terms_of(task.data)
    return () if terms is None else tuple(_sentences(task, terms, terms.plan or Plan("")))


def _sentences(task: Task, terms: Terms, plan: Plan) -> Iterator[str]:
    schema = terms.schema
    if plan.question:
        yield called(task.sponsor) + f" asks: {plan.question}"
    begins = f"It begins when all {in_words(len(task.trainers))} have joined" if task.joined else "It begins at once"
    lapses = f", and lapses if that is not by {date_in_words(plan.until)}" if plan.until and task.joined else ""
    yield all_of(task.trainers) + f" are asked. {begins}{lapses}"
    yield f"Each brings a table with a line for each record: {listed([_told(column) for column in schema.columns])}"
    yield _method(schema, plan, plan.model or {"kind": task.model.kind})
    if plan.curves:
        yield curves_told(terms, plan)
    if plan.about:
        about = spoken(plan.about)
        if plan.trial:
            yield f"{about} was given by lot, so that the answer may name it as the cause"
        else:
            yield f"the answer does not name {about} as the cause, because nobody says that it was given by lot"
    yield "a record that lacks a value that is needed is left out, and the answer says how many were"
    if terms.crossing is None and (plan.model or {"kind": task.model.kind})["kind"] in {*_COMPARED, *_OTHERS}:
        yield f"no record leaves its house. What leaves are sums over all records there, such as {_summed(schema)}"
    yield from who_reads(task)
    yield f"{in_words(task.q)} of {in_words(len(task.validators))} must compute the same answer, and all read it"
    if plan.message:
        yield called(task.sponsor) + f" writes: {plan.message}"


def _summed(schema: Schema) -> str:
    """Return an example of what an organisation sends."""
    target = next((column for column in schema.columns if column.name == schema.target), None)
    return f"how many had {spoken(target.name)}" if isinstance(target, YesNo) else "how many there are"


def _method(schema: Schema, plan: Plan, model: Mapping[str, Any]) -> str:
    """Return in a sentence how the answer is computed."""
    kind, target = str(model["kind"]), spoken(schema.target)
    if kind not in _COMPARED:
        return _OTHERS.get(kind, f"a model of the kind {kind} learns from these columns").format(
            target=target, none=had_none(schema.target)
        )
    compared = _COMPARED[kind].format(target=target)
    named = model.get("columns") or [column.name for column in schema.features]
    others = [name for name in named if name not in (schema.target, plan.about, model.get("time"))]
    if not plan.about:
        each = f"for each column it is told how it goes along with {target}, among those who are alike in all others"
        return f"{each}; from all together follows how likely {target} is" if kind == "logistic" else each
    equal = f" and are alike in {listed([spoken(name) for name in others])}" if others else ""
    return f"{compared} is compared between those who differ in {spoken(plan.about)}{equal}"


def curves_told(terms: Terms, plan: Plan) -> str:
    """Return what follows the answer, from the same tables and with the same approval."""
    by = f", by {spoken(plan.curves['by'])}" if "by" in plan.curves else ""
    event = had_none(terms.schema.target)
    return f"curves follow the answer, from the same tables: how many of 100 {event} after each time{by}"


def _told(column: Column) -> str:
    """Return a column with what it may hold."""
    if isinstance(column, Number):
        unit = f" {column.unit}" if column.unit else ""
        dates = f", {column.between}" if column.between else ""
        return f"{column.name} ({column.low} to {column.high}{unit}{dates})"
    if isinstance(column, Category):
        return f"{column.name} ({', '.join(column.answers)})"
    return f"{column.name} (yes or no)"


def leaving(terms: Terms) -> tuple[tuple[str, str], ...]:
    """Return what of the sponsor's own table leaves with the plan, by column: words and ranges, never a record."""
    return tuple((column.name, "; ".join(_leaves(column))) for column in terms.schema.columns)


def _leaves(column: Column) -> Iterator[str]:
    if isinstance(column, Category):
        yield f"words that ten records share: {', '.join(column.answers)}"
    if isinstance(column, Number):
        yield f"plausible: {column.low} to {column.high}"
        if column.between:
            yield f"the names of two dates: {column.between}"
        if column.usual:
            yield "usual, in two digits: {} to {}".format(*column.usual)
