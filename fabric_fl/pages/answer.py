"""A task's page as its answer: one sentence, how sure it is, and what can be done next."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from fabric_fl.analyses.report import Report, equals_p
from fabric_fl.data.plan import Plan
from fabric_fl.explain.headline import Headline, headline
from fabric_fl.explain.outcome import terms_of
from fabric_fl.ledger.names import in_words
from fabric_fl.pages.reports.outcomes import TaskOutcome
from fabric_fl.pages.reports.results import Shown
from fabric_fl.pages.results import KindResult

_SURE = 0.05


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
    curves: Report | None = None,
) -> Headline | None:
    """Return a task's answer; None while it has none, or where its columns are not known.

    Args:
        task: Its record.
        own: What its kind shows of its results.
        result: How good its models are, where they predict.
        worth: What these are worth to all together, once that was added up.
        curves: Those that were drawn beside it.
    """
    terms = terms_of(task.get("data"))
    if terms is None or terms.policy is not None:
        return None
    report = report_of(own)
    plan = terms.plan or Plan("")
    outcome = result.outcome if result and report is None else None
    kind, about, trial = task["model"]["kind"], plan.about, plan.trial
    return headline(kind, terms, report, outcome, about=about, trial=trial, worth=worth, curves=curves)


def report_of(own: KindResult | None) -> Report | None:
    """Return the table of a study; None of other kinds."""
    return own.values.report if own is not None and isinstance(own.values, Shown) else None


def checks_of(task: Mapping[str, Any], answer: Headline | None, report: Report | None) -> Iterator[Check]:
    """Yield how sure a committed model is, beside what nobody can prove."""
    agreed, validators = task["q"], len(task["validators"])
    who = (
        f"All {in_words(agreed)}" if agreed == validators else f"At least {in_words(agreed)} of {in_words(validators)}"
    )
    yield Check(f"{who} organisations computed the same digits.")
    if answer is not None and answer.p is not None:
        yield Check(_chance(answer.p), answer.p < _SURE)
    facts = {} if report is None else report.facts
    if facts.get("link_p", 1.0) < _SURE:
        test = f"(link test, {equals_p(facts['link_p'])})"
        yield Check(f"A column may not act evenly {test}: its square, such as age:age, may be missing.", holds=False)
    if facts.get("dispersion", 1.0) > 1.5:
        yield Check("The counts vary more than the model expects; its intervals allow for it.")


def _chance(p: float) -> str:
    """Return how often chance alone brings about such a difference."""
    if p < 0.001:
        return "Chance alone brings about such a difference in fewer than 1 of 1,000 cases."
    many, cases = (round(p * 1000), "1,000") if p < 0.0995 else (round(p * 100), "100")
    return f"Chance alone brings about such a difference in {many} of {cases} cases."
