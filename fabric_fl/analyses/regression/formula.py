"""What the coefficients of a regression are called, and its prediction as a formula for spreadsheets."""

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
    """Return what a coefficient of a kind of regression is called, with the target's unit where it has one."""
    unit = target.unit if isinstance(target, Number) and kind == LINEAR else None
    return f"{_EFFECTS[kind]}, {unit}" if unit else _EFFECTS[kind]


def exponential(value: float) -> float:
    """Return e to this power, or the largest one that is a number."""
    return math.exp(min(value, 700.0))


def prediction(kind: str, time: str | None, parts: Iterable[str]) -> str:
    """Return the formula that predicts from a sum, whose parts begin with their signs."""
    text = "".join(parts).removeprefix("+") or "0"
    if kind == LINEAR:
        return f"={text}"
    if kind == LOGISTIC:
        return f"=1/(1+EXP(-({text})))"
    return f"=[@[{time}]]*EXP({text})" if kind == POISSON and time else f"=EXP({text})"


def cell(factor: Factor) -> str:
    """Return a factor as a spreadsheet computes it; in names it wants an apostrophe before some letters."""
    place = f"[@[{_SPECIAL.sub(_ESCAPED, factor.column.name)}]]"
    if factor.kind == "number":
        return f'IF({place}="",{factor.center:.12g},{place})' if factor.column.flagged else place
    level = "" if factor.kind == "missing" else level_name(factor.column, factor.level).replace('"', '""')
    return f'({place}="{level}")'
