"""A model as a sum that a page computes for one person: what stands in each field, and what follows from it.

Whatever the model is, its prediction is a sum of weights times factors, and then a curve. A regression has a factor for
each column, and a tree one for each branch that leads to a leaf.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from typing import Any

import numpy as np

from fabric_fl.analyses.boosting.trees import BITS, Grown, Trees
from fabric_fl.analyses.computation import Model, Study
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.legacy.regression import Regression
from fabric_fl.analyses.regression.client import FederatedRegression
from fabric_fl.analyses.regression.design_matrix import Factor, Predictors
from fabric_fl.analyses.regression.fit import Fit, fit_of
from fabric_fl.analyses.regression.likelihood import LINEAR, LOGISTIC, POISSON
from fabric_fl.analyses.regression.prediction import Predictions
from fabric_fl.data.schema import CELLS, Column, Number
from fabric_fl.data.spec import DataSpec

FEW = 10
"""Where fewer people were counted, the page warns."""
_MOST = 50_000  # factors that a page computes in no time

Part = tuple[Any, ...]
"""What it is, the place of its field, and numbers.

`number` has a center and a scale, and is 0 without a value. All others are 1 or 0: `is` a level and `other`; `missing`
and `known`; `from` a limit and `below` it. Who has no value is `other` and `below`.
"""


@dataclass(frozen=True)
class Field:
    """What people fill in for one column.

    Attributes:
        name: The column's.
        unit: Of a number; "" for none.
        choices: Of a category, or of yes and no; nothing for numbers.
        usual: What stands there at first: a number, or the place of a choice.
        low: Below it fewer than ten people were counted.
        high: Above it, likewise.
        few: Places of the choices that fewer than ten had.
        needed: Whether nothing is said without a value.
        joined: By the place of a choice, with which other one it counts.
    """

    name: str
    unit: str
    choices: tuple[str, ...]
    usual: float
    low: float
    high: float
    few: tuple[int, ...]
    needed: bool
    joined: Mapping[int, int]


@dataclass(frozen=True)
class Calculator:
    """A prediction for one person.

    Attributes:
        target: What is predicted.
        unit: Of a number; "" for none.
        curve: `share` for how many of 100, `times` for e to the sum, `sum` for the sum itself.
        fields: In their order.
        start: What the sum begins with.
        parts: Weights, and the factors that each is multiplied by.
        notes: What has to be known to read it.
        covariance: Of `start` and the weights, for the interval of a risk; empty if it is not known.
    """

    target: str
    unit: str
    curve: str
    fields: tuple[Field, ...]
    start: float
    parts: tuple[tuple[float, tuple[Part, ...]], ...]
    notes: tuple[str, ...] = ()
    covariance: tuple[tuple[float, ...], ...] = ()


def calculator_of(study: Study, model: Model) -> Calculator:
    """Return the calculator of a committed model. `Analysis.calculator` knows which kinds have one.

    Raises:
        StudyError: It makes none (FL-CALCULATOR); the message says why.
    """
    if isinstance(study, Trees):
        return _of_trees(study, study.grown(model))
    if isinstance(study, FederatedRegression):
        return _of_rounds(study, model)
    if isinstance(study, Regression):
        fit = study.fit(model)
        terms = zip(study.predictors.terms, fit.beta.tolist(), strict=True)
        weighed = [(weight, term.factors) for term, weight in terms]
        return _of_regression(study, study.predictors, weighed, 0.0, {}, study.time)
    raise _none(f"a {study.kind} analysis has no calculator: it makes no prediction for a person")


def _none(message: str) -> StudyError:
    return StudyError(message, code="FL-CALCULATOR", remedy="`fabric-fl results TASK` shows what it has found.")


def _of_rounds(study: FederatedRegression, model: Model) -> Calculator:
    fit = fit_of(study, model)
    predictors, joined = study.predictors(fit.course), dict[str, dict[int, int]]()
    for column, level, other in study.design.joins(study.verdicts(fit.course).why):
        joined.setdefault(column.name, {})[level] = other
    weighed = [(slope, term.factors) for term, slope in zip(predictors.terms, fit.slopes.tolist(), strict=True)]
    start = 0.0 if study.common else fit.level
    which = "the one that predicts as many outcomes as occurred in all" if "predicted" in fit.known else "their mean"
    notes = () if study.common else (f"Each organisation has its own intercept. This calculator uses {which}.",)
    it = _of_regression(study, predictors, weighed, start, joined, study.time, notes)
    return replace(it, covariance=_covariance(study, fit))


def _covariance(study: FederatedRegression, fit: Fit) -> tuple[tuple[float, ...], ...]:
    """Return the covariance of a logistic calculator's start and weights; nothing if the totals do not give it."""
    course, scores = fit.course, fit.known.get("logits", np.zeros(0))
    if study.kind != LOGISTIC or fit.spread is None or study.is_robust(course) or not (study.common or scores.any()):
        return ()
    variance, centre = 0.0, np.zeros(len(course.good))
    if not study.common:
        variance, centre = Predictions(LOGISTIC, course, is_common=False).intercept_uncertainty(fit.known, fit.matrix)
    forms = np.vstack([-centre, np.diag(1 / course.deviation)[study.kept(course) & (course.good != 0)]])
    covariance = forms @ fit.spread @ forms.T
    covariance[0, 0] += variance
    return tuple(map(tuple, covariance.tolist()))


def _of_regression(
    study: Study,
    predictors: Predictors,
    weighed: Sequence[tuple[float, tuple[Factor, ...]]],
    start: float,
    joined: Mapping[str, Mapping[int, int]],
    time: str | None,
    notes: tuple[str, ...] = (),
) -> Calculator:
    columns = predictors.columns
    places = {column.name: place for place, column in enumerate(columns)}

    def part(factor: Factor) -> Part:
        place = places[factor.column.name]
        if factor.kind == "number":
            return "number", place, factor.center, factor.scale
        return ("missing", place) if factor.kind == "missing" else ("is", place, factor.level)

    if study.kind == POISSON and time:
        notes = (*notes, f"For one unit of {time}.")
    target, center, scale = study.target, 0.0, 1.0
    if study.kind == LINEAR:
        center, scale = map(float, study.terms.scaling[target.name])
    return Calculator(
        target=target.name,
        unit=(target.unit or "") if isinstance(target, Number) else "",
        curve={LOGISTIC: "share", POISSON: "times"}.get(study.kind, "sum"),
        fields=tuple(
            _field(study.terms, column, joined.get(column.name, {}), needed=not column.flagged) for column in columns
        ),
        start=start * scale + center,
        parts=tuple((weight * scale, tuple(map(part, factors))) for weight, factors in weighed if weight),
        notes=notes,
    )


def _of_trees(study: Trees, grown: Grown) -> Calculator:
    number = isinstance(study.target, Number)
    center, scale = map(float, study.terms.scaling[study.target.name]) if number else (0.0, 1.0)
    used = {(code - 1) // study.bins for code in grown.splits.reshape(-1).tolist() if code}
    columns = tuple(
        {study.features[place].column.name: study.features[place].column for place in sorted(used)}.values()
    )
    places = {column.name: place for place, column in enumerate(columns)}
    if (grown.levels // study.depth) * (study.depth << study.depth) > _MOST:
        raise _none("these trees are too many for a calculator")

    def branch(code: int, side: int) -> Part:
        index, last = divmod(code - 1, study.bins)
        feature = study.features[index]
        place = places[feature.column.name]
        if feature.is_number:
            return ("from" if side else "below"), place, feature.limit(last)
        if last == 0:  # apart from those without a value
            return ("known" if side else "missing"), place
        return ("is" if side else "other"), place, 1 if feature.level is None else feature.level

    def leaves(tree: int) -> Iterator[tuple[float, tuple[Part, ...]]]:
        for leaf, value in enumerate(grown.leaves[tree].tolist()):
            node, path, reached = 0, list[Part](), True
            for level in range(study.depth):
                side = leaf >> (study.depth - 1 - level) & 1
                code = int(grown.splits[tree, (1 << level) - 1 + node])
                if code:
                    path.append(branch(code, side))
                elif side:  # where nobody goes
                    reached = False
                node = 2 * node + side
            if reached and value:
                yield value * 2.0**-BITS * scale, tuple(path)

    return Calculator(
        target=study.target.name,
        unit=(study.target.unit or "") if isinstance(study.target, Number) else "",
        curve="sum" if number else "share",
        fields=tuple(_field(study.terms, column, {}, needed=False) for column in columns),
        start=study.start * 2.0**-BITS * scale + center,
        parts=tuple(part for tree in range(grown.levels // study.depth) for part in leaves(tree)),
    )


def _field(terms: DataSpec, column: Column, joined: Mapping[int, int], *, needed: bool) -> Field:
    """Return what people fill in for a column, with what was counted of it."""
    counts = None if terms.counts is None else terms.counts[column.name][1:]
    common: dict[str, Any] = {"name": column.name, "needed": needed, "joined": dict(joined)}
    if not isinstance(column, Number):
        told = (counts or (FEW,) * len(column.answers))[-len(column.answers) :]
        few = tuple(place for place, count in enumerate(told) if count < FEW)
        usual = float(max(range(len(told)), key=lambda place: told[place]))
        return Field(unit="", choices=column.answers, usual=usual, low=0, high=0, few=few, **common)
    low, high = float(column.low), float(column.high)
    center = float(terms.scaling[column.name][0])
    if counts is not None and sum(counts) >= 2 * FEW:
        step = (high - low) / CELLS
        below = next(place for place, count in enumerate(accumulate(counts)) if count >= FEW)
        above = next(place for place, count in enumerate(accumulate(reversed(counts))) if count >= FEW)
        low, high = low + below * step, high - above * step
    fine = 10.0**column.decimals
    return Field(
        unit=column.unit or "",
        choices=(),
        usual=round(center, column.decimals),
        low=math.ceil(low * fine) / fine,
        high=math.floor(high * fine) / fine,
        few=(),
        **common,
    )
