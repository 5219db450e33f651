"""How often a result claims a difference that is not there, and how often its interval holds the true one.

    python -m bench.claims [--runs 1000] [QUESTION…]

Each simulated analysis has three organisations that differ in their risk and in how often they give the therapy. It
runs through the product's own totals and sentences, in memory and without masks.
"""

from __future__ import annotations

import argparse
import math
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses.analysis import Context, Headline
from fabric_fl.analyses.findings import Estimate, Findings
from fabric_fl.analyses.studies import analysis_of, new_study
from fabric_fl.data import Schema, SchemaError, Table, Terms
from fabric_fl.data.counts import count_in_threes
from fabric_fl.data.plan import Plan
from fabric_fl.data.schemafile import schema_of
from fabric_fl.data.threes import chance_of
from hlf.machine.strictyaml import loads

Floats = npt.NDArray[np.float64]

PEOPLE = 200
"""In each organisation."""
SITES = ((-0.5, 0.3), (0.0, 0.5), (0.5, 0.7))
"""The intercept of each organisation, and its share of treated people."""
EFFECT = -0.5
"""The therapy's coefficient, if it has one."""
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


@dataclass(frozen=True)
class Asked:
    """A kind of question.

    Attributes:
        kind: The kind of model.
        target: The outcome.
        options: The model's options.
        plan: Fields of the plan.
        mean: The expected outcome at a linear predictor, up to a time; None if the result has no interval of its own.
    """

    kind: str
    target: str
    options: Mapping[str, Any]
    plan: Mapping[str, Any] = field(default_factory=lambda: {"about": "therapy"})
    mean: Callable[[Floats, float], Floats] | None = None


def _risk(predictor: Floats, _time: float = 0.0) -> Floats:
    return 1 / (1 + np.exp(1 - predictor))


def _visits(predictor: Floats, _time: float = 0.0) -> Floats:
    return 3 * np.exp(predictor)


def _weight(predictor: Floats, _time: float = 0.0) -> Floats:
    return 80 + 5 * predictor


def _dead(predictor: Floats, days: float) -> Floats:
    return 1 - np.exp(-_HAZARD * np.exp(predictor) * days)


_ADJUSTED = {"columns": ["therapy", "male"]}
_SEVERAL = {"columns": ["therapy", "male", "smoker", "age"]}
QUESTIONS = {
    "whether": Asked("logistic", "ill", _ADJUSTED, mean=_risk),
    "how-soon": Asked("cox", "died", {**_ADJUSTED, "time": "days"}, mean=_dead),
    "curves": Asked("survival", "died", {"by": "therapy", "time": "days"}, mean=_dead),
    "how-often": Asked("poisson", "visits", _ADJUSTED, mean=_visits),
    "how-much": Asked("linear", "weight", _ADJUSTED, mean=_weight),
    "which-columns": Asked("logistic", "ill", _SEVERAL, {}),
    "next-person": Asked("logistic", "ill", _SEVERAL, {"predicts": True}),
    "levels": Asked("logistic", "ill", {"columns": ["stage"]}, {"about": "stage"}),
    "number": Asked("logistic", "ill", {"columns": ["age"]}, {"about": "age"}),
    "subgroups": Asked("logistic", "ill", {"columns": ["therapy", "male", "therapy:male"], "within": "male"}),
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.claims", description=__doc__.splitlines()[0])
    parser.add_argument("questions", nargs="*", metavar="QUESTION", help=f"by default all: {', '.join(QUESTIONS)}")
    parser.add_argument("--runs", type=int, default=1000, help="analyses without a difference, and as many with one")
    given = parser.parse_args()
    if unknown := set(given.questions) - set(QUESTIONS):
        parser.error(f"no such question: {', '.join(sorted(unknown))}")
    print("| question | claims without a true difference | intervals that hold the true one | seconds |")
    print("|---|--:|--:|--:|")
    for name in given.questions or QUESTIONS:
        asked, start = QUESTIONS[name], time.process_time()
        claims = f"{false_claims(asked, given.runs):,} of {given.runs:,}"
        held = "" if asked.mean is None else "{:,} of {:,}".format(*coverage(asked, given.runs))
        print(f"| {name} | {claims} | {held} | {time.process_time() - start:.0f} |", flush=True)


def false_claims(asked: Asked, runs: int) -> int:
    """Return in how many analyses without a true difference the first sentence claims one."""
    return sum(analysed(asked, 0.0, seed)[0].claims for seed in range(runs))


def coverage(asked: Asked, runs: int) -> tuple[int, int]:
    """Return how many intervals of the difference hold the true one, and how many results have an interval."""
    assert asked.mean is not None
    intercepts, held = np.array([intercept for intercept, _ in SITES]), []
    for seed in range(runs, 2 * runs):
        comparison = analysed(asked, EFFECT, seed)[1].comparison
        difference = (comparison and comparison.difference) or Estimate(math.nan)
        if comparison is not None and difference.low is not None and difference.high is not None:
            days = comparison.time.value if comparison.time else 0.0
            truth = np.mean(asked.mean(intercepts + EFFECT, days) - asked.mean(intercepts, days))
            held.append(bool(difference.low <= truth <= difference.high))
    return sum(held), len(held)


def analysed(asked: Asked, effect: float, seed: int) -> tuple[Headline, Findings]:
    """Simulate one analysis, from the initial counts to its sentence."""
    random = np.random.default_rng(seed)
    tables = [_table(asked, random, intercept, treated, effect) for intercept, treated in SITES]
    chances = [chance_of(random.bytes(16)) for _ in tables]
    own = [count_in_threes(table, chance) for table, chance in zip(tables, chances, strict=True)]
    counts = {name: tuple(map(sum, zip(*(each[name] for each in own), strict=True))) for name in own[0]}
    terms = replace(Terms(tables[0].schema, counts, "question-data-2"), plan=Plan("?", **asked.plan))
    study = new_study(asked.kind, {"organisations": len(tables), **asked.options}, terms)
    parts = [(study.at_home(table, chance), study.usable(table)) for table, chance in zip(tables, chances, strict=True)]
    model = None
    for _ in range(study.rounds):
        updates = [part.digits(part.totals(records, model), None) for part, records in parts]
        model = np.mean(updates, axis=0).astype(np.float32)
        if study.iterates and study.evaluate(model)["step"] <= 1e-5:
            break
    assert model is not None
    report, analysis = study.report(model), analysis_of(asked.kind, study.architecture, terms)
    assert analysis is not None
    assert report.findings is not None, report.title
    return analysis.answer(report, Context()), report.findings


def _table(asked: Asked, random: np.random.Generator, intercept: float, treated: float, effect: float) -> Table:
    therapy = random.random(PEOPLE) < treated
    predictor = intercept + effect * therapy
    death, end = random.exponential(np.exp(-predictor) / _HAZARD), random.uniform(600, 1500, PEOPLE)
    values = {
        "therapy": therapy,
        "male": random.random(PEOPLE) < 0.5,
        "smoker": random.random(PEOPLE) < 0.3,
        "stage": random.integers(0, 3, PEOPLE),
        "age": random.normal(60, 10, PEOPLE).clip(20, 100),
        "days": np.ceil(np.minimum(death, end)),
        "died": death <= end,
        "ill": random.random(PEOPLE) < _risk(predictor),
        "visits": random.poisson(_visits(predictor) * random.gamma(2, 1 / 2, PEOPLE)),  # they vary more than Poisson's
        "weight": random.normal(_weight(predictor), 10).round(),
    }
    schema = _schema(asked.target, (*asked.options.get("columns", ["therapy"]), asked.options.get("time", "")))
    return Table(schema, {each.name: values[each.name].astype(np.int64) for each in schema.columns}, np.arange(PEOPLE))


@cache
def _schema(target: str, names: tuple[str, ...]) -> Schema:
    whole = schema_of(loads(f"{_COLUMNS}target: {target}", "schema", SchemaError))
    return replace(whole, columns=tuple(column for column in whole.columns if column.name in (target, *names)))


if __name__ == "__main__":
    main()
