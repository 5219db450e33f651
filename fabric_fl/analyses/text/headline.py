"""Return the sentence that summarises the result of an analysis or a trained model, for pages, reports and papers."""

from __future__ import annotations

import math
from dataclasses import replace

from fabric_fl.analyses.presentation import Analysis, Context
from fabric_fl.analyses.presentation import Headline as Headline  # noqa: PLC0414 - pages import it from here
from fabric_fl.analyses.report import Report
from fabric_fl.data.labels import as_words
from fabric_fl.data.spec import DataSpec
from fabric_fl.learning.registry import kind_of
from fabric_fl.reporting.metric_rounding import EXACT
from fabric_fl.reporting.model_quality import Outcome, commonest_outcome, terms_of
from fl_chaincode.records import Task


def analysis_in(task: Task) -> Analysis | None:
    """Return the `Analysis` that describes a task's statistical analysis in words; None if the task has none.

    For a preliminary task that only counts records, the result describes the analysis that will follow it.
    """
    describe, terms = kind_of(task.model.kind).hooks.analysis, terms_of(task.data)
    if not describe or terms is None:
        return None
    analysis: Analysis | None = describe(task.model.kind, task.model.architecture, terms)
    return analysis


def headline(task: Task, report: Report | None, context: Context | None = None) -> Headline | None:
    """Return the `Headline` that states an analysis's result in words; None if there is no result or no analysis.

    Args:
        task: The task's record on the ledger.
        report: The task's results.
        context: Facts from related tasks, such as how many earlier analyses tested the same outcome.
    """
    analysis = analysis_in(task)
    if analysis is None or report is None or not (report.records or report.findings):
        return None
    return analysis.answer(report, context or Context())


def prediction_headline(terms: DataSpec, outcome: Outcome, benefit: Report | None = None) -> Headline:
    """Return the headline that says how well a trained model predicts on held-out records.

    Args:
        terms: The task's data specification, which includes its schema.
        outcome: The model's quality as the validators measured it.
        benefit: The report of the final evaluation on all organisations' held-out records (see `tabular.benefit.task`).
            If it is given and has rows, its accuracy is reported instead.
    """
    return (
        _benefit_headline(terms, outcome, benefit)
        if benefit is not None and benefit.records
        else _validator_headline(terms, outcome)
    )


def _validator_headline(terms: DataSpec, outcome: Outcome) -> Headline:
    """Return a headline with a model's AUC, or its accuracy beside that of always guessing the commonest outcome."""
    usual = commonest_outcome(terms)
    measured_on = (
        "Measured on held-out records."
        if outcome.examples is None
        else f"Measured on about {outcome.examples:,} held-out records of each organisation."
    )
    if outcome.metric == "auc":
        name = as_words(terms.schema.target)
        sentence = (
            f"In {outcome.per_hundred} of 100 pairs, one with {name} and one without, the model gives the one with "
            f"{name} the higher risk; by chance, it would be 50."
        )
        return Headline(sentence, numbers=measured_on)
    if outcome.metric != "accuracy" or outcome.guess is None or usual is None:
        return Headline(outcome.sentence, numbers=measured_on)
    right, always = outcome.per_hundred, 100 * outcome.guess
    sentence = f"The model is right for {right} in 100 records; always saying “{usual}” is right for {always:.0f}."
    if not _differs_from_guess(outcome):
        sentence += " The data do not show a difference."
    return Headline(sentence, numbers=measured_on)


def _benefit_headline(terms: DataSpec, outcome: Outcome, benefit: Report) -> Headline:
    """Return the headline that compares a model's accuracy with always guessing the commonest outcome.

    `benefit` is the report of the final evaluation on all organisations' held-out records. If it counts no correct
    predictions, or the commonest outcome is unknown, the headline repeats `outcome.sentence`, which states the quality
    that the task's validators measured.
    """
    records, right, always = (benefit.facts[name] for name in ("records", "right_common", "right_guess"))
    usual = commonest_outcome(terms)
    numbers = f"Measured on {records:,.0f} held-out records."
    if not right or usual is None:
        return Headline(outcome.sentence, benefit.title, numbers)
    judged = replace(outcome, metric="accuracy", value=right / records, guess=always / records, examples=round(records))
    return replace(_validator_headline(terms, replace(judged, rounding=EXACT)), people=benefit.title, numbers=numbers)


def _differs_from_guess(outcome: Outcome) -> bool:
    """Return whether a model's accuracy differs significantly from that of always guessing the commonest outcome.

    The test is paired, as both are measured on the same records. The proportion of records on which only one of the two
    is correct is unknown, so the sum of both error rates is used as its upper bound.
    """
    if outcome.examples is None or outcome.guess is None:
        return False
    difference = outcome.value - outcome.guess
    discordant = min(1.0, (1 - outcome.value) + (1 - outcome.guess))
    return abs(difference) > 1.96 * math.sqrt(max(discordant - difference**2, 0.0) / max(1, outcome.examples))
