"""A task's `config`: public settings for the organisations' own code, which the ledger stores as JSON text.

That text also holds `training.steps`, for which the contract has no field.
"""

from __future__ import annotations

import json
import math
import sys
from collections.abc import Mapping
from typing import Any

from fabric_fl.learning.errors import OptionError
from fl_chaincode.specification import MAX_CONFIG

Scalar = bool | int | float | str

MAX_STEPS = 10**7
_TRAINING = "fabric-fl.training"
"""The key of `{"steps": n}`. Its value is a table, so that own code of 0.4.0 stops instead of ignoring it."""
_REMEDY = 'Give names with numbers, texts or booleans, such as {"lr": 0.1}. Keep larger settings in your own files.'


def config_text(config: Any) -> str:
    """Return a table of scalars as the ledger stores it. Every number keeps its type and all its digits.

    Raises:
        OptionError: `config` is no such table, or is too large.
    """
    return _text_of(_scalars(config))


def with_steps(text: str | None, steps: int | None) -> str | None:
    """Return a task's field `config` with this number of steps in a round, or without any for None."""
    if steps == steps_in(text):
        return text
    table = json.loads(text or "{}")  # Another member may have written settings that `config_of` rejects.
    table.pop(_TRAINING, None)
    table |= {} if steps is None else {_TRAINING: {"steps": steps}}
    return _text_of(table) if table else None


def steps_in(text: str | None) -> int | None:
    """Return the number of steps in a round that a task's field `config` holds; None if the task counts epochs."""
    try:
        steps = json.loads(text or "{}")[_TRAINING]["steps"]
    except (ValueError, LookupError, TypeError, RecursionError):
        return None
    return steps if type(steps) is int and 1 <= steps <= MAX_STEPS else None


def _text_of(table: Mapping[str, Any]) -> str:
    text = json.dumps(table, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    if len(text) > MAX_CONFIG:
        raise OptionError(f"`config` has {len(text):,} characters, and the limit is {MAX_CONFIG:,}", remedy=_REMEDY)
    return text


def config_of(text: str | None) -> dict[str, Scalar]:
    """Return the table in a task's field `config`; an empty one if the task has none.

    Raises:
        OptionError: The text is no table of scalars. The contract does not check that.
    """
    try:
        table = json.loads(text or "{}")
    except (ValueError, RecursionError) as error:
        raise OptionError("the task's `config` is not JSON", remedy=_REMEDY) from error
    if steps_in(text) is not None:
        del table[_TRAINING]
    return _scalars(table)


def _scalars(config: Any) -> dict[str, Scalar]:
    if not isinstance(config, Mapping):
        raise OptionError(f"`config` is a {type(config).__name__}, not a table", remedy=_REMEDY)
    table = {name: _plain(value) for name, value in config.items()}
    for name, value in table.items():
        is_scalar = math.isfinite(value) if isinstance(value, float) else isinstance(value, int | str)
        if not (isinstance(name, str) and is_scalar):
            raise OptionError(f"`config` has {value!r:.40} under the name {name!r:.40}", remedy=_REMEDY)
    return table


def _plain(value: Any) -> Any:
    """Return a numpy scalar as Python's. numpy is not imported, because `task show` reads a `config`, too."""
    numpy = sys.modules.get("numpy")
    return value.item() if numpy is not None and isinstance(value, numpy.generic) else value
