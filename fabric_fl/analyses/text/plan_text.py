"""Describe a task's analysis plan in sentences, for the analyst who sends it and the organisations that approve it."""

from __future__ import annotations

import math
from collections.abc import Iterator

from fabric_fl.analyses.findings import Time
from fabric_fl.analyses.kinds.sentences import duration
from fabric_fl.analyses.stats.sequential_testing import Look
from fabric_fl.analyses.text.headline import analysis_in
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.data.labels import as_words, had_none
from fabric_fl.data.parsing.units import SECONDS
from fabric_fl.data.schema import Category, Column, Number, Schema, YesNo
from fabric_fl.data.spec import DataSpec
from fabric_fl.ledger.display_names import all_of, called, date_in_words, in_words, listed
from fabric_fl.reporting.model_quality import terms_of
from fabric_fl.reporting.visibility import who_reads
from fl_chaincode.records import Task


def plan_clauses(task: Task) -> tuple[str, ...]:
    """Return a task's analysis plan as clauses for approvers to read; () if the task has no schema.

    The clauses refer to organisations by MSP ID. The function `named` replaces these IDs by names.
    """
    terms = terms_of(task.data)
    return () if terms is None else tuple(_all_plan_clauses(task, terms, terms.plan or AnalysisPlan("")))


def dropped_clauses(earlier: Task, correction: Task) -> tuple[str, ...]:
    """Return the clauses of an earlier question's plan that are missing from its corrected version."""

    def clauses(task: Task) -> list[str]:
        """Return the clauses of a task's plan that state its question, population, columns and analysis."""
        terms = terms_of(task.data)
        if terms is None or terms.plan is None:
            return []
        columns = (f"the column {_with_range(column)}" for column in terms.schema.columns)
        return [terms.plan.question, *_population_clause(terms.plan), *columns, *_analysis(task, terms, terms.plan)]

    kept = clauses(correction)
    return tuple(clause for clause in clauses(earlier) if clause not in kept)


def correction_clause(plan: AnalysisPlan) -> str:
    """Return a clause that names the question which a plan corrects; "" if it corrects none."""
    return plan.replaces and f"this is a correction of the question {plan.replaces}, whose result may be known already"


def horizon_clause(terms: DataSpec, plan: AnalysisPlan) -> str:
    """Return a clause that says when risks are compared; "" unless the outcome is a time to an event."""
    time = next((column for column in terms.schema.columns if column.name == plan.model.get("time")), None)
    if not isinstance(time, Number) or plan.model.get("kind") not in ("cox", "survival"):
        return ""
    if plan.at is None:
        # The results of plans from earlier versions have no risks.
        return "risks are compared as late as the follow-up allows" if plan.requires_answers else ""
    after = duration(_in_round_units(plan.at, time.unit or ""))
    return f"risks are compared after {after}, if enough people were followed that long"


def _in_round_units(time: float, unit: str) -> Time:
    """Return a time in the largest unit in which it is a whole number: 365.25 days are one year."""
    for larger in ("years", "months", "days") if unit in SECONDS else ():
        count = time * SECONDS[unit] / SECONDS[larger]
        if math.isclose(count, round(count), rel_tol=1e-5):
            return Time(time, round(count), larger)
    return Time(time, time, unit)


def _all_plan_clauses(task: Task, terms: DataSpec, plan: AnalysisPlan) -> Iterator[str]:
    """Yield the clauses of a task's plan, such as who asks what, who is invited and what is computed."""
    schema = terms.schema
    if plan.question:
        yield called(task.sponsor) + f" asks: {plan.question}"
    yield from filter(None, [correction_clause(plan)])
    yield from _population_clause(plan)
    begins = f"It starts when all {in_words(len(task.trainers))} have joined" if task.joined else "It starts at once"
    lapses = (
        f". It expires if they have not joined by {date_in_words(plan.until)}" if plan.until and task.joined else ""
    )
    yield all_of(task.trainers) + f" are invited. {begins}{lapses}"
    yield f"Each prepares a table with one row per record: {listed([_with_range(column) for column in schema.columns])}"
    yield from _analysis(task, terms, plan)
    yield "a record without a required value is excluded, and the result says about how many were"
    if terms.crossing is None and analysis_in(task) is not None:
        yield f"no record leaves its organisation, only totals over its records, such as {_example_total(schema)}"
    yield from who_reads(task)
    quorum = f"{in_words(task.q)} of {in_words(len(task.validators))}"
    yield f"{quorum} must compute the same result, and all members can read it"
    if plan.message:
        yield called(task.sponsor) + f" writes: {plan.message}"


def _population_clause(plan: AnalysisPlan) -> Iterator[str]:
    if plan.population is not None:
        yield f"the population is: {plan.population.name}"


def _analysis(task: Task, terms: DataSpec, plan: AnalysisPlan) -> Iterator[str]:
    """Yield the analysis plan's clauses about what is computed, and whether the result may be worded as causal."""
    analysis, kind = analysis_in(task), plan.model.get("kind", task.model.kind)
    yield f"a model of the kind {kind} learns from these columns" if analysis is None else analysis.planned()
    yield from filter(None, [horizon_clause(terms, plan)])
    if analysis is not None and analysis.ineligible:
        yield analysis.ineligible
    if plan.looks > 1:
        limit = Look(planned=plan.looks).limit
        yield f"the analysis runs up to {plan.looks} times, so a difference counts only if p is below {limit:.2g}"
    if plan.curves:
        yield curves_clause(terms, plan)
    if plan.about:
        about = as_words(plan.about)
        if plan.trial:
            yield f"{about} was randomised, so the result may name it as the cause"
        else:
            yield f"the result does not name {about} as the cause, because the plan does not say that it was randomised"


def _example_total(schema: Schema) -> str:
    """Return a phrase, such as "how many had diabetes", as an example of a count that an organisation sends."""
    target = next((column for column in schema.columns if column.name == schema.target), None)
    return f"how many had {as_words(target.name)}" if isinstance(target, YesNo) else "how many there are"


def curves_clause(terms: DataSpec, plan: AnalysisPlan) -> str:
    """Return the plan's clause about the survival curves that follow the main result."""
    by = f", by {as_words(plan.curves['by'])}" if "by" in plan.curves else ""
    event = had_none(terms.schema.target)
    return f"survival curves follow the result, from the same tables: how many in 100 {event} after each time{by}"


def _with_range(column: Column) -> str:
    """Return a column's name with its range or levels."""
    if isinstance(column, Number):
        unit = f" {column.unit}" if column.unit else ""
        dates = f", {column.between}" if column.between else ""
        return f"{column.name} ({column.low} to {column.high}{unit}{dates})"
    if isinstance(column, Category):
        return f"{column.name} ({', '.join(column.answers)})"
    return f"{column.name} (yes or no)"


def disclosed_by_plan(terms: DataSpec) -> tuple[tuple[str, str], ...]:
    """Return by column what the plan discloses of the creator's table: level names and ranges, never a record."""
    return tuple((column.name, "; ".join(_disclosed_details(column))) for column in terms.schema.columns)


def _disclosed_details(column: Column) -> Iterator[str]:
    if isinstance(column, Category):
        yield f"words that ten records share: {', '.join(column.answers)}"
    if isinstance(column, Number):
        yield f"plausible: {column.low} to {column.high}"
        if column.between:
            yield f"the names of two dates: {column.between}"
        if column.usual:
            yield "usual, in two digits: {} to {}".format(*column.usual)
