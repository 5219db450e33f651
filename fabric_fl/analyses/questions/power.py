"""Advise an analyst on statistical power: the smallest detectable effect, and whether there are too many predictors.

The advice is estimated from the analyst's table, without looking at the result.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np

from fabric_fl.analyses.stats.power import Float64, minimum_detectable_effect
from fabric_fl.data import Table
from fabric_fl.data.labels import as_words
from fabric_fl.data.schema import Category, Column, Number, YesNo
from fabric_fl.ledger.display_names import in_words

SITES = 3
"""The advice assumes this many organisations, each with a table like the analyst's."""
_PER_COLUMN = 10  # records with the rarer outcome that each predictor needs


def detectable(model: str, table: Table, about: str, adjusted: Sequence[str], label: str) -> str:
    """Return sentences that state the smallest effect detectable with 80% power; "" if it cannot be computed.

    The effect is given for several organisations with tables like the analyst's, and for the analyst's table only.

    Args:
        model: cox, logistic, poisson or linear.
        table: The analyst's records.
        about: Name of the exposure column; "" to assume two groups of equal size.
        adjusted: Names of the covariates.
        label: The exposure's name in the sentences.
    """
    schema = table.schema
    column, target = schema.column(about) if about else None, schema.column(schema.target)
    if isinstance(column, Category) and len(column.levels) > 2:  # each level has its own difference
        return ""
    numbers = [name for name in adjusted if about and not isinstance(schema.column(name), Category)]
    table = table.take(
        np.all([table.given(name) for name in (*numbers, schema.target, *filter(None, [about]))], axis=0)
    )
    if not len(table):
        return ""
    outcomes = _values(table, target)
    exposure, between = np.arange(len(table)) % 2 * 1.0, "between two groups of equal size"
    if column is not None:
        exposure, between = _values(table, column), f"by {as_words(label)}"
    if isinstance(column, Number) and exposure.std() > 0:
        per = float(f"{exposure.std():.1g}")
        exposure, between = (
            exposure / per,
            f"for each {per:g} {column.unit or ''}".rstrip() + f" more of {as_words(label)}",
        )
    others = np.column_stack([np.zeros((len(table), 0)), *(_values(table, schema.column(name)) for name in numbers)])
    size = minimum_detectable_effect(model, outcomes, np.asarray(exposure, np.float64), others, table.by_group())
    if not math.isfinite(size):  # The exposure is collinear with the covariates.
        return ""
    together, locally = (_difference(model, size / math.sqrt(sites), outcomes, target) for sites in (SITES, 1))
    return (
        f"With {in_words(SITES)} organisations like yours: a difference of {together} or more {between}. "
        f"With yours only: {locally}."
    )


def too_many_columns(table: Table, count: int) -> str:
    """Return advice if a yes-or-no outcome is too rare for a model with this many columns; else an empty text."""
    target = table.schema.column(table.schema.target)
    if not isinstance(target, YesNo):
        return ""
    values = table.values[target.name][table.given(target.name)]
    rarer = SITES * min(int(values.sum()), len(values) - int(values.sum()))
    most = max(1, rarer // _PER_COLUMN)
    return (count > most) * (
        f"Use at most {in_words(most)} columns. In {in_words(SITES)} organisations like yours, about {rarer:,} "
        "records would have the rarer outcome, and each column needs ten of them."
    )


def _values(table: Table, column: Column) -> Float64:
    """Return a column as numbers, in the schema's unit."""
    return column.numbers(table.values[column.name])


def _difference(model: str, size: float, outcomes: Float64, target: Column) -> str:
    """Convert a regression coefficient to a difference in the outcome as text, such as "5 in 100" or "1.2 kg".

    The difference is between two hypothetical groups whose linear predictors lie `size` / 2 below and above that of the
    mean outcome.
    """
    mean, ratio = float(outcomes.mean()), math.exp(min(size, 20.0) / 2)
    if isinstance(target, Number):
        return f"{size if model == 'linear' else mean * (ratio - 1 / ratio):.2g} {target.unit or ''}".rstrip()
    if model == "cox":
        low, high = (1 - (1 - mean) ** each for each in (1 / ratio, ratio))
    else:
        low, high = (mean * each / (1 - mean + mean * each) for each in (1 / ratio, ratio))
    return (
        f"{100 * (high - low):.0f} in 100" if high - low >= 0.02 else f"{max(1, round(1000 * (high - low)))} in 1,000"
    )
