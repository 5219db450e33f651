"""A task's page as its answer: one sentence, how sure it is, and what can be done next."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from fabric_fl.analyses.analysis import Context
from fabric_fl.analyses.report import Report
from fabric_fl.explain.headline import Headline, headline, prediction_headline
from fabric_fl.explain.outcome import terms_of
from fabric_fl.ledger.names import in_words
from fabric_fl.pages.reports.outcomes import TaskOutcome
from fabric_fl.pages.reports.results import Shown
from fabric_fl.pages.results import KindResult
from fl_chaincode.records import Task


@dataclass(frozen=True)
class Check:
    """One thing that speaks for an answer, or that somebody should look at."""

    said: str
    holds: bool = True


def answer_of(
    task: Mapping[str, Any],
    own: KindResult | None,
    result: TaskOutcome | None,
    worth: Report | None = None,
    context: Context | None = None,
) -> Headline | None:
    """Return a task's answer; None while it has none, or where its columns are not known.

    Args:
        task: Its record.
        own: What its kind shows of its results.
        result: How good its models are, where they predict.
        worth: What these are worth to all together, once that was added up.
        context: What other tasks add to it.
    """
    terms = terms_of(task.get("data"))
    if terms is None or terms.policy is not None:
        return None
    report = report_of(own)
    if result and result.outcome and report is None:
        return prediction_headline(terms, result.outcome, worth)
    return headline(Task.from_json(dict(task)), report, context)


def report_of(own: KindResult | None) -> Report | None:
    """Return the table of a study; None of other kinds."""
    return own.values.report if own is not None and isinstance(own.values, Shown) else None


def checks_of(task: Mapping[str, Any], answer: Headline | None) -> Iterator[Check]:
    """Yield how sure a committed model is, beside what nobody can prove."""
    agreed, validators = task["q"], len(task["validators"])
    who = (
        f"All {in_words(agreed)}" if agreed == validators else f"At least {in_words(agreed)} of {in_words(validators)}"
    )
    yield Check(f"{who} organisations computed the same digits.")
    yield from (Check(*check) for check in (answer.checks if answer else ()))
