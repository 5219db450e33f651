"""Write a regression's prediction as a spreadsheet formula, and name its effect measure, such as "odds ratio"."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable

from fabric_fl.analyses.regression.design_matrix import Factor, level_name
from fabric_fl.analyses.regression.likelihood import COX, LINEAR, LOGISTIC, POISSON
from fabric_fl.data.schema import Column, Number

_EFFECTS = {LINEAR: "difference", LOGISTIC: "odds ratio", POISSON: "rate ratio", COX: "hazard ratio"}
_SPECIAL, _ESCAPED = re.compile(r"([][#@'])"), r"'\1"


def effect(kind: str, target: Column) -> str:
    """Return the name of the effect measure, such as "odds ratio"; a difference includes the outcome's unit."""
    unit = target.unit if isinstance(target, Number) and kind == LINEAR else None
    return f"{_EFFECTS[kind]}, {unit}" if unit else _EFFECTS[kind]


def exponential(value: float) -> float:
    """Return exp(value), capped so that it cannot overflow."""
    return math.exp(min(value, 700.0))


def prediction(kind: str, time: str | None, parts: Iterable[str]) -> str:
    """Return the spreadsheet formula for a prediction. `parts` are the signed terms of the linear predictor."""
    text = "".join(parts).removeprefix("+") or "0"
    if kind == LINEAR:
        return f"={text}"
    if kind == LOGISTIC:
        return f"=1/(1+EXP(-({text})))"
    return f"=[@[{time}]]*EXP({text})" if kind == POISSON and time else f"=EXP({text})"


def cell(factor: Factor) -> str:
    """Return the spreadsheet expression for a factor. Special characters in names are escaped by an apostrophe."""
    reference = f"[@[{_SPECIAL.sub(_ESCAPED, factor.column.name)}]]"
    if factor.kind == "number":
        return f'IF({reference}="",{factor.center:.12g},{reference})' if factor.column.flagged else reference
    level = "" if factor.kind == "missing" else level_name(factor.column, factor.level).replace('"', '""')
    return f'({reference}="{level}")'
