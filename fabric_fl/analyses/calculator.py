"""Convert a regression or tree model into the input fields and weights of a web page's risk calculator.

Every model's prediction is a sum of weights times factors, followed by the inverse link function. A regression has a
factor for each column, and a tree has one for each branch that leads to a leaf.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from typing import Any

import numpy as np

from fabric_fl.analyses.boosting.trees import BITS, Ensemble, Trees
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

MIN_PEOPLE = 10
"""The page warns about values that fewer people had in the initial counts."""
_MAX_FACTORS = 50_000  # the most factors that a page evaluates without delay

Part = tuple[Any, ...]
"""One factor of a calculator: its type, the index of its field, and its parameters.

A `number` has a centre and a scale, and is 0 without a value. The others are pairs of indicators: `is` a level and
`other`; `missing` and `known`; `from` a limit and `below` it. A missing value counts as `other` and `below`.
"""


@dataclass(frozen=True)
class Field:
    """The input field for one column in a web page's risk calculator.

    Attributes:
        name: Name of the column.
        unit: Unit of a number; "" for none.
        choices: Levels of a category, or no and yes; empty for a number.
        usual: Initial value: a number, or the index of a choice.
        low: Lower end of the range that the data cover: fewer than ten people had a lower value.
        high: Upper end of that range: fewer than ten people had a higher value.
        few: Indices of the choices that fewer than ten people had.
        needed: Whether a prediction requires a value.
        joined: Maps the index of each level that was too rare to the index of the level into which it was merged.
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
    """A fitted model as the data from which a web page's calculator predicts the outcome of one person.

    Attributes:
        target: Name of the outcome.
        unit: Unit of a numeric outcome; "" for none.
        curve: The inverse link function: "share" for the logistic function, "times" for exp, "sum" for the identity.
        fields: The input fields, in order.
        start: The intercept.
        parts: The terms that are added to the intercept. Each is a weight and the factors by which it is multiplied:
            scaled inputs, or conditions on inputs.
        notes: Sentences that are needed to interpret a prediction.
        covariance: Covariance of `start` and the weights, for the interval of a risk; empty if it is not known.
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
    """Return the risk calculator of a committed regression or tree model, which predicts one person's outcome.

    Raises:
        StudyError: The model has no calculator (FL-CALCULATOR); the message says why.
    """
    if isinstance(study, Trees):
        return _trees_calculator(study, study.grown(model))
    if isinstance(study, FederatedRegression):
        return _federated_regression_calculator(study, model)
    if isinstance(study, Regression):
        fit = study.fit(model)
        terms = zip(study.predictors.terms, fit.beta.tolist(), strict=True)
        weighed = [(weight, term.factors) for term, weight in terms]
        return _calculator_from_coefficients(study, study.predictors, weighed, 0.0, {}, study.time)
    raise _no_calculator_error(f"a {study.kind} analysis has no calculator: it makes no prediction for a person")


def _no_calculator_error(message: str) -> StudyError:
    return StudyError(message, code="FL-CALCULATOR", remedy="`fabric-fl results TASK` shows what it has found.")


def _federated_regression_calculator(study: FederatedRegression, model: Model) -> Calculator:
    fit = fit_of(study, model)
    predictors, joined = study.predictors(fit.state), dict[str, dict[int, int]]()
    for column, level, other in study.design.joins(study.verdicts(fit.state).why):
        joined.setdefault(column.name, {})[level] = other
    weighed = [(slope, term.factors) for term, slope in zip(predictors.terms, fit.slopes.tolist(), strict=True)]
    start = 0.0 if study.common else fit.intercept
    which = "the one that predicts as many outcomes as occurred in all" if "predicted" in fit.known else "their mean"
    notes = () if study.common else (f"Each organisation has its own intercept. This calculator uses {which}.",)
    calculator = _calculator_from_coefficients(study, predictors, weighed, start, joined, study.time, notes)
    return replace(calculator, covariance=_covariance(study, fit))


def _covariance(study: FederatedRegression, fit: Fit) -> tuple[tuple[float, ...], ...]:
    """Return the covariance matrix of a logistic risk calculator's intercept and coefficients; () if unknown."""
    state, scores = fit.state, fit.known.get("logits", np.zeros(0))
    if study.kind != LOGISTIC or fit.spread is None or study.is_robust(state) or not (study.common or scores.any()):
        return ()
    variance, centre = 0.0, np.zeros(len(state.beta))
    if not study.common:
        variance, centre = Predictions(LOGISTIC, state, is_common=False).intercept_uncertainty(fit.known, fit.matrix)
    forms = np.vstack([-centre, np.diag(1 / state.deviation)[study.kept(state) & (state.beta != 0)]])
    covariance = forms @ fit.spread @ forms.T
    covariance[0, 0] += variance
    return tuple(map(tuple, covariance.tolist()))


def _calculator_from_coefficients(
    study: Study,
    predictors: Predictors,
    weighed: Sequence[tuple[float, tuple[Factor, ...]]],
    start: float,
    joined: Mapping[str, Mapping[int, int]],
    time: str | None,
    notes: tuple[str, ...] = (),
) -> Calculator:
    """Build a risk calculator from a regression's intercept and coefficients, with an input field per column."""
    columns = predictors.columns
    places = {column.name: place for place, column in enumerate(columns)}

    def part(factor: Factor) -> Part:
        """Return a predictor's factor as the calculator encodes it: a scaled number, or a condition on a field."""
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


def _trees_calculator(study: Trees, grown: Ensemble) -> Calculator:
    """Build a risk calculator from the leaves of boosted trees, with an input field for each column that they use."""
    number = isinstance(study.target, Number)
    center, scale = map(float, study.terms.scaling[study.target.name]) if number else (0.0, 1.0)
    used = {(code - 1) // study.bins for code in grown.splits.reshape(-1).tolist() if code}
    columns = tuple(
        {study.features[place].column.name: study.features[place].column for place in sorted(used)}.values()
    )
    places = {column.name: place for place, column in enumerate(columns)}
    if study.begun(grown) * (study.depth << study.depth) > _MAX_FACTORS:
        raise _no_calculator_error("these trees are too many for a calculator")

    def branch(code: int, side: int) -> Part:
        """Return the condition on an input field under which a person goes to this side of a tree's split."""
        index, last = divmod(code - 1, study.bins)
        feature = study.features[index]
        place = places[feature.column.name]
        if feature.is_number:
            return ("from" if side else "below"), place, feature.limit(last)
        if last == 0:  # This split separates the missing values from all others.
            return ("known" if side else "missing"), place
        return ("is" if side else "other"), place, 1 if feature.level is None else feature.level

    def leaves(tree: int) -> Iterator[tuple[float, tuple[Part, ...]]]:
        """Yield the value of each reachable, non-zero leaf of a tree, with the conditions on the path to it."""
        for leaf, value in enumerate(grown.leaves[tree].tolist()):
            node, path, reached = 0, list[Part](), True
            for level in range(study.depth):
                side = leaf >> (study.depth - 1 - level) & 1
                code = int(grown.splits[tree, (1 << level) - 1 + node])
                if code:
                    path.append(branch(code, side))
                elif side:  # Without a split, no record goes right.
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
        parts=tuple(part for tree in range(study.begun(grown)) for part in leaves(tree)),
    )


def _field(terms: DataSpec, column: Column, joined: Mapping[int, int], *, needed: bool) -> Field:
    """Return the risk calculator's input field for a column.

    Its default value and range come from the histogram of the column that was counted before the task.
    """
    counts = None if terms.counts is None else terms.counts[column.name][1:]
    common: dict[str, Any] = {"name": column.name, "needed": needed, "joined": dict(joined)}
    if not isinstance(column, Number):
        level_counts = (counts or (MIN_PEOPLE,) * len(column.answers))[-len(column.answers) :]
        few = tuple(place for place, count in enumerate(level_counts) if count < MIN_PEOPLE)
        usual = float(max(range(len(level_counts)), key=lambda place: level_counts[place]))
        return Field(unit="", choices=column.answers, usual=usual, low=0, high=0, few=few, **common)
    low, high = float(column.low), float(column.high)
    center = float(terms.scaling[column.name][0])
    if counts is not None and sum(counts) >= 2 * MIN_PEOPLE:
        step = (high - low) / CELLS
        below = next(place for place, count in enumerate(accumulate(counts)) if count >= MIN_PEOPLE)
        above = next(place for place, count in enumerate(accumulate(reversed(counts))) if count >= MIN_PEOPLE)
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
