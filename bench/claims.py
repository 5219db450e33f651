"""Simulate the analyses' type I error rate, and the coverage of their confidence intervals.

    python -m bench.claims [--runs 1000] [QUESTION…]

Each simulated analysis has three organisations that differ in their risk and in how often they give the therapy. It
runs through the product's own totals and sentences, in memory and without masks. The interval is that of the
difference in the first sentences; if they have none, that of the odds ratio or the AUC.
"""

from __future__ import annotations

import argparse
import math
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import cache, lru_cache
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.computation import Study
from fabric_fl.analyses.findings import Estimate, Findings
from fabric_fl.analyses.presentation import Context, Headline
from fabric_fl.analyses.registry import analysis_of, new_study
from fabric_fl.analyses.report import Report
from fabric_fl.data import DataSpec, Schema, SchemaError, Table
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.data.counts import count_rounded
from fabric_fl.data.random_rounding import keyed_uniform
from fabric_fl.data.schemafile import schema_of
from hlf.osutil.strictyaml import loads

Floats = npt.NDArray[np.float64]

PEOPLE = 200
"""In each organisation."""
SITES = ((-0.5, 0.3), (0.0, 0.5), (0.5, 0.7))
"""The intercept of each organisation, and its share of treated people."""
EFFECT = -0.5
"""The true coefficient, if there is one: of the therapy, of stage III, or of ten years of age."""
_RUNS = 1000
_HAZARD = 1 / 1000  # per day
_COLUMNS = """columns:
- {name: therapy, kind: yes-no}
- {name: male, kind: yes-no}
- {name: smoker, kind: yes-no}
- {name: stage, kind: category, levels: [I, II, III]}
- {name: age, kind: number, low: 20, high: 100}
- {name: days, kind: number, low: 0, high: 1500, unit: days}
- {name: died, kind: yes-no}
- {name: ill, kind: yes-no}
- {name: visits, kind: number, low: 0, high: 200}
- {name: weight, kind: number, low: 0, high: 200, unit: kg}
"""


@dataclass(frozen=True, eq=False)
class Model:
    """A statistical model to fit to simulated patients, with the true mean outcome from which they are simulated.

    Attributes:
        kind: The kind of analysis, such as "logistic".
        target: Name of the outcome column.
        options: The analysis's options, such as its predictor columns.
        mean: Function that returns the true mean outcome, given the linear predictor and the follow-up time in days.
        about: Name of the predictor under study, which has the simulated effect. If it is "", the analysis studies all
            predictors, and the column `therapy` has the effect.
    """

    kind: str
    target: str
    options: Mapping[str, Any]
    mean: Callable[[Floats, float], Floats]
    about: str = "therapy"


def _simulated_risk(predictor: Floats, _time: float = 0.0) -> Floats:
    """Return the probability that simulated patients fall ill, given their linear predictor: expit(predictor - 1)."""
    return 1 / (1 + np.exp(1 - predictor))


def _expected_visits(predictor: Floats, _time: float = 0.0) -> Floats:
    """Return the expected number of visits of simulated patients, given their linear predictor: 3 * exp(predictor)."""
    return 3 * np.exp(predictor)


def _expected_weight(predictor: Floats, _time: float = 0.0) -> Floats:
    """Return the expected body weight of simulated patients, given their linear predictor: 80 + 5 * predictor."""
    return 80 + 5 * predictor


def _death_probability(predictor: Floats, days: float) -> Floats:
    """Return the true probability of death within `days` at a linear predictor (exponential survival)."""
    return 1 - np.exp(-_HAZARD * np.exp(predictor) * days)


def _estimated_and_true_difference(model: Model, findings: Findings) -> tuple[Estimate | None, float]:
    """Return a simulated analysis's estimated difference in mean outcome between two groups, and the true difference.

    If the analysis has subgroups, the first is used. The result is `(None, nan)` if it compares no groups.
    """
    subgroups = findings.subgroups.comparisons if findings.subgroups else ()
    comparison = subgroups[0][1] if subgroups else findings.comparison
    if comparison is None:
        return None, math.nan
    intercepts, days = np.array([intercept for intercept, _ in SITES]), comparison.time.value if comparison.time else 0
    doses = (
        group.level == "yes" if group.number is None else _age_in_decades_from_60(group.number)
        for group in comparison.groups
    )
    first, second = (model.mean(intercepts + EFFECT * dose, days).mean() for dose in doses)
    return comparison.difference, second - first


def _estimated_and_true_odds_ratio(_model: Model, findings: Findings) -> tuple[Estimate | None, float]:
    """Return a simulated analysis's estimated odds ratio and the true one.

    The odds ratio is that of the first predictor or, if that is categorical, of its last category.
    """
    return findings.columns[0].effects[-1].estimate, math.exp(EFFECT)


def _estimated_and_true_auc(_model: Model, findings: Findings) -> tuple[Estimate | None, float]:
    """Return the estimated AUC, and the true AUC over pairs of people from the same organisation."""
    intercepts, treated = np.array(SITES).T
    shares, risks = np.array([1 - treated, treated]), _simulated_risk(intercepts + np.array([[0.0], [EFFECT]]))
    ill, well = shares * risks, shares * (1 - risks)
    correct = ill[0] * well[1] + (ill * well).sum(axis=0) / 2
    return findings.prediction and findings.prediction.auc, correct.sum() / (ill.sum(axis=0) @ well.sum(axis=0))


@dataclass(frozen=True)
class QuestionKind:
    """One kind of research question whose analysis is checked by simulation, such as comparing two groups.

    Attributes:
        model: The statistical model that answers the question.
        interval: Function that returns the estimate whose confidence interval is checked, and the true value.
        predicts: Whether the question asks for a prediction of a new person's outcome.
    """

    model: Model
    interval: Callable[[Model, Findings], tuple[Estimate | None, float]] = _estimated_and_true_difference
    predicts: bool = False


_ADJUSTED = {"columns": ["therapy", "male"]}
_WITHIN = {"columns": ["therapy", "male", "therapy:male"], "within": "male"}
_SEVERAL = Model("logistic", "ill", {"columns": ["therapy", "male", "smoker", "age"]}, _simulated_risk, about="")
QUESTIONS = {
    "whether": QuestionKind(Model("logistic", "ill", _ADJUSTED, _simulated_risk)),
    "how-soon": QuestionKind(Model("cox", "died", {**_ADJUSTED, "time": "days"}, _death_probability)),
    "curves": QuestionKind(Model("survival", "died", {"by": "therapy", "time": "days"}, _death_probability)),
    "how-often": QuestionKind(Model("poisson", "visits", _ADJUSTED, _expected_visits)),
    "how-much": QuestionKind(Model("linear", "weight", _ADJUSTED, _expected_weight)),
    "which-columns": QuestionKind(_SEVERAL, _estimated_and_true_odds_ratio),
    "next-person": QuestionKind(_SEVERAL, _estimated_and_true_auc, predicts=True),
    "levels": QuestionKind(
        Model("logistic", "ill", {"columns": ["stage"]}, _simulated_risk, about="stage"), _estimated_and_true_odds_ratio
    ),
    "number": QuestionKind(Model("logistic", "ill", {"columns": ["age"]}, _simulated_risk, about="age")),
    "subgroups": QuestionKind(Model("logistic", "ill", _WITHIN, _simulated_risk)),
}


def main() -> None:
    """Simulate each kind of analysis many times, and print its rate of false claims and its interval coverage."""
    parser = argparse.ArgumentParser(prog="python -m bench.claims", description=__doc__.splitlines()[0])
    parser.add_argument("questions", nargs="*", metavar="QUESTION", help=f"by default all: {', '.join(QUESTIONS)}")
    parser.add_argument("--runs", type=int, default=_RUNS, help="analyses without a difference, and as many with one")
    given = parser.parse_args()
    if unknown := set(given.questions) - set(QUESTIONS):
        parser.error(f"no such question: {', '.join(sorted(unknown))}")
    print("| question | claims without a true difference | intervals that hold the true one | seconds |")
    print("|---|--:|--:|--:|")
    for name in given.questions or QUESTIONS:
        question, start = QUESTIONS[name], time.process_time()
        claims = f"{false_claims(question, given.runs):,} of {given.runs:,}"
        held = "{:,} of {:,}".format(*coverage(question, given.runs))
        print(f"| {name} | {claims} | {held} | {time.process_time() - start:.0f} |", flush=True)


def false_claims(question: QuestionKind, runs: int) -> int:
    """Count the simulated analyses without a true effect whose headline claims one (type I errors)."""
    return sum(headline(question, 0.0, seed).claims for seed in range(runs))


def coverage(question: QuestionKind, runs: int) -> tuple[int, int]:
    """Simulate analyses; return how many confidence intervals cover the true value, and how many there are."""
    held = []
    for seed in range(runs, 2 * runs):
        findings = simulate_analysis(question.model, EFFECT, seed)[1].findings
        assert findings is not None
        estimate, truth = question.interval(question.model, findings)
        if estimate is not None and estimate.low is not None and estimate.high is not None:
            held.append(bool(estimate.low <= truth <= estimate.high))
    return sum(held), len(held)


def headline(question: QuestionKind, effect: float, seed: int) -> Headline:
    """Simulate one analysis with the true effect size `effect`, and return the main conclusion that users are shown."""
    study, report = simulate_analysis(question.model, effect, seed)
    terms = replace(study.terms, plan=AnalysisPlan("?", about=question.model.about, predicts=question.predicts))
    analysis = analysis_of(study.kind, study.architecture, terms)
    assert analysis is not None
    return analysis.answer(report, Context())


@lru_cache(maxsize=2 * _RUNS)  # Two questions have the same model.
def simulate_analysis(model: Model, effect: float, seed: int) -> tuple[Study, Report]:
    """Simulate one analysis, from the initial counts to its report."""
    random = np.random.default_rng(seed)
    tables = [_simulate_site_table(model, random, intercept, treated, effect) for intercept, treated in SITES]
    chances = [keyed_uniform(random.bytes(16)) for _ in tables]
    own = [count_rounded(table, chance) for table, chance in zip(tables, chances, strict=True)]
    counts = {name: tuple(map(sum, zip(*(each[name] for each in own), strict=True))) for name in own[0]}
    terms = replace(DataSpec(tables[0].schema, counts, "question-data-2"), plan=AnalysisPlan("?", about=model.about))
    study = new_study(model.kind, {"organisations": len(tables), **model.options}, terms)
    parts = [(study.at_home(table, chance), study.usable(table)) for table, chance in zip(tables, chances, strict=True)]
    committed = None
    for _ in range(study.rounds):
        updates = [part.digits(part.totals(records, committed), None) for part, records in parts]
        committed = np.mean(updates, axis=0).astype(np.float32)
        if study.iterates and study.evaluate(committed)["step"] <= 1e-5:
            break
    assert committed is not None
    return study, study.report(committed)


def _age_in_decades_from_60(age: Any) -> Any:
    """Return an age in years as the number of decades above 60, so that 50 becomes -1."""
    return (age - 60) / 10


def _simulate_site_table(
    model: Model, random: np.random.Generator, intercept: float, treated: float, effect: float
) -> Table:
    """Simulate one organisation's table of patients, with the columns that the analysis `model` uses.

    The outcomes depend on the linear predictor `intercept + effect * x`, where x is the variable under study. `treated`
    is the probability that a patient gets the therapy.
    """
    therapy, stage = random.random(PEOPLE) < treated, random.integers(0, 3, PEOPLE)
    age = random.normal(60, 10, PEOPLE).clip(20, 100).round()
    predictor = intercept + effect * {"stage": stage == 2, "age": _age_in_decades_from_60(age)}.get(
        model.about, therapy
    )
    death, end = random.exponential(np.exp(-predictor) / _HAZARD), random.uniform(600, 1500, PEOPLE)
    values = {
        "therapy": therapy,
        "male": random.random(PEOPLE) < 0.5,
        "smoker": random.random(PEOPLE) < 0.3,
        "stage": stage,
        "age": age,
        "days": np.ceil(np.minimum(death, end)),
        "died": death <= end,
        "ill": random.random(PEOPLE) < _simulated_risk(predictor),
        "visits": random.poisson(_expected_visits(predictor) * random.gamma(2, 1 / 2, PEOPLE)),  # overdispersed
        "weight": random.normal(_expected_weight(predictor), 10).round(),
    }
    schema = _schema_with_columns(
        model.target, (*model.options.get("columns", ["therapy"]), model.options.get("time", ""))
    )
    return Table(schema, {each.name: values[each.name].astype(np.int64) for each in schema.columns}, np.arange(PEOPLE))


@cache
def _schema_with_columns(target: str, names: tuple[str, ...]) -> Schema:
    """Return the schema of the simulated patients, restricted to the target and the named columns."""
    whole = schema_of(loads(f"{_COLUMNS}target: {target}", "schema", SchemaError))
    return replace(whole, columns=tuple(column for column in whole.columns if column.name in (target, *names)))


if __name__ == "__main__":
    main()
