"""The table of a regression, as a journal prints it."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any

import numpy.typing as npt

from fabric_fl.analyses.columns import Term
from fabric_fl.analyses.distributions import chi_squared_p, f_p, normal_p, quantile, t_p
from fabric_fl.analyses.first.regression import ALIKE, SETTLED, Fit, Regression
from fabric_fl.analyses.formula import cell, effect, exponential, prediction
from fabric_fl.analyses.likelihood import COX, LINEAR, LOGISTIC, POISSON
from fabric_fl.analyses.report import Report, counted, equals_p, measured, p_value, ratio
from fabric_fl.data.schema import Number

_FIELDS = ("coefficient", "standard_error", "ratio", "low", "high", "p")


def coefficients(study: Regression, model: npt.NDArray[Any]) -> Report:
    """Return what a committed model says of each column."""
    fit = study.fit(model)
    records = list(_records(study, fit))
    return Report(
        title=_title(study, fit),
        header=("", effect(study.kind, study.target), "95 % interval", "p"),
        lines=[_line(study, record) for record in records if record["term"] != "intercept" or study.kind == LINEAR],
        records=records,
        facts=dict(_facts(study, fit)),
        notes=tuple(_notes(study, fit)),
        formula=_formula(study, fit),
        picture="differences" if study.kind == LINEAR else "ratios",
    )


def _records(study: Regression, fit: Fit) -> Iterator[dict[str, Any]]:
    """Yield each term's numbers per so many units, or why there are none."""
    beta, covariance = study.in_units(fit)
    freedom = float(max(1, fit.records - fit.rank)) if study.kind == LINEAR else None
    reach = quantile(freedom)
    for index, term in enumerate(study.predictors.terms):
        record: dict[str, Any] = {"term": term.name, "per": float(term.per)}
        about = {"label": term.told}
        if index in fit.why:
            yield record | dict.fromkeys(_FIELDS) | about | {"why": _reason(study, fit, index, term)}
            continue
        value = float(beta[index]) * term.per
        error = math.sqrt(max(0.0, float(covariance[index, index]))) * term.per
        low, high = value - reach * error, value + reach * error
        p = None
        if not study.penalty and error > 0:
            p = normal_p(value / error) if freedom is None else t_p(value / error, freedom)
        is_ratio = study.kind != LINEAR
        yield record | {
            "coefficient": value,
            "standard_error": error,
            "ratio": exponential(value) if is_ratio else None,
            "low": exponential(low) if is_ratio else low,
            "high": exponential(high) if is_ratio else high,
            "p": p,
            **about,
            "why": None,
        }


def _reason(study: Regression, fit: Fit, index: int, term: Term) -> str:
    """Return why a column has no coefficient; of separation also what helps."""
    if fit.why[index] != ALIKE:
        return fit.why[index]
    terms = study.predictors.terms
    splitting = [
        terms[place].name
        for place, why in fit.why.items()
        if why == ALIKE and any(factor.kind == "number" for factor in terms[place].factors)
    ]
    if term.name in splitting:
        return "tells the answers apart without exception: leave it out, or take penalty: 1"
    if splitting:
        return f"has no end because of {splitting[0]}"
    others = [
        place
        for place, other in enumerate(terms)
        if len(other.factors) == len(term.factors) == 1
        and other.factors[0].column == term.factors[0].column
        and other.factors[0].kind == "level"
    ]
    if fit.why.get(0) == ALIKE and not terms[0].factors and all(place in fit.why for place in others) and others:
        return f"all in {term.factors[0].against} answer alike: take another reference, or penalty: 1"
    return "all in it answer alike: leave it out, or take penalty: 1"


def _line(study: Regression, record: dict[str, Any]) -> tuple[str, ...]:
    if record["why"] is not None:
        return record["label"], "-", record["why"], ""
    if study.kind == LINEAR:
        value, low, high = (measured(record[name], record["standard_error"]) for name in ("coefficient", "low", "high"))
    else:
        value, low, high = (ratio(record[name]) for name in ("ratio", "low", "high"))
    return record["label"], value, f"{low} to {high}", p_value(record["p"])


def _title(study: Regression, fit: Fit) -> str:
    name = study.target.name
    text = f"{name}: {counted(fit.records, 'record')} of {counted(study.organisations, 'organisation')}"
    if study.kind == LINEAR and isinstance(study.target, Number):
        center, scale = map(float, study.terms.scaling[name])
        mean = fit.total / fit.records * scale + center
        spread = math.sqrt(fit.squares / max(1, fit.records - 1)) * scale
        unit = f" {study.target.unit}" if study.target.unit else ""
        text += f", mean {measured(mean, spread / 10)}{unit}"
    elif study.kind == POISSON:
        text += f", {round(fit.total):,} in all"
    else:
        text += f", {round(fit.total):,} yes"
    if study.kind != LINEAR and fit.step > SETTLED * 1.05:  # the ledger rounds to millionths
        text += f"; NOT SETTLED: the last round still moved it by {fit.step:.2g} standard errors"
    return text


def _facts(study: Regression, fit: Fit) -> Iterator[tuple[str, float]]:
    """Yield what describes the whole model; nothing of a penalised one, whose likelihood is not a maximum."""
    yield "records", fit.records
    if study.kind != LINEAR:
        yield "step", fit.step
    if study.penalty or math.isnan(fit.log_likelihood):
        return
    likelihood, null, records = fit.log_likelihood, fit.null, fit.records
    columns = fit.rank - (study.kind != COX)
    parameters = fit.rank + (study.kind == LINEAR)  # the spread of the residuals is one, too
    yield "log_likelihood", likelihood
    yield "aic", 2 * parameters - 2 * likelihood
    if study.kind != COX:  # how many records count for a Cox model is disputed
        yield "bic", parameters * math.log(records) - 2 * likelihood
    if study.kind == LINEAR:
        freedom = records - fit.rank
        yield "r_squared", 1 - fit.residual / fit.squares
        if freedom > 0:
            yield "adjusted_r_squared", 1 - (fit.residual / freedom) / (fit.squares / (records - 1))
            yield "residual_error", math.sqrt(fit.residual / freedom) * float(study.terms.scaling[study.target.name][1])
        if freedom > 0 and columns and fit.residual > 0:
            f = (fit.squares - fit.residual) / columns / (fit.residual / freedom)
            yield "f", f
            yield "f_p", f_p(f, columns, freedom)
    elif not math.isnan(null):
        yield "likelihood_ratio", 2 * (likelihood - null)
        yield "likelihood_ratio_p", chi_squared_p(2 * (likelihood - null), columns)
        if study.kind == LOGISTIC and null:
            yield "mcfadden_r_squared", 1 - likelihood / null
            yield (
                "nagelkerke_r_squared",
                -math.expm1(2 * (null - likelihood) / records) / -math.expm1(2 * null / records),
            )
    yield "degrees_of_freedom", columns
    if not math.isnan(fit.link):
        yield "link_p", fit.link


def _notes(study: Regression, fit: Fit) -> Iterator[str]:
    facts = dict(_facts(study, fit))
    columns = round(facts.get("degrees_of_freedom", 0))
    if "f" in facts:
        text = (
            f"All columns together: F({columns}, {fit.records - fit.rank}) = {facts['f']:.2f}, {equals_p(facts['f_p'])}"
        )
        yield f"{text}. R² = {facts['r_squared']:.3f}, AIC = {facts['aic']:.1f}."
    elif "likelihood_ratio" in facts:
        text = f"All columns together: χ²({columns}) = {facts['likelihood_ratio']:.1f}, "
        text += f"{equals_p(facts['likelihood_ratio_p'])}. "
        if "nagelkerke_r_squared" in facts:
            text += f"Pseudo-R² = {facts['nagelkerke_r_squared']:.3f} (Nagelkerke), "
        yield f"{text}AIC = {facts['aic']:.1f}."
    if "link_p" in facts:
        yield f"Link test: {equals_p(fit.link)}. Where it is small, a square (age:age) or a product may be missing."
    if study.kind == COX:
        yield "Each organisation has a baseline of its own (strata); ties by Efron's method."
    if study.robust:
        yield f"Standard errors are robust ({'HC1' if study.kind == LINEAR else 'HC0'})."
    if study.penalty:
        yield f"Coefficients are drawn to 0 by penalty {study.penalty:g} (ridge), so there are no p-values."


def _formula(study: Regression, fit: Fit) -> str:
    """Return the prediction as a formula for spreadsheets: beside a table whose columns are called as in the schema."""
    beta, _ = study.in_units(fit)
    parts = []
    if study.kind == COX:  # against the average patient
        parts.append(f"{-float(study.average(in_units=True) @ beta):+.12g}")
    for index, term in enumerate(study.predictors.terms):
        if index not in fit.why:
            parts.append("*".join([f"{float(beta[index]):+.12g}", *map(cell, term.factors)]))
    return prediction(study.kind, study.time, parts)
