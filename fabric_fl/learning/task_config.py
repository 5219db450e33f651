"""A task's `config`: public settings for the organisations' own code, which the ledger stores as JSON text."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping
from typing import Any

import numpy as np

from fabric_fl.learning.errors import OptionError
from fl_chaincode.specification import MAX_CONFIG

Scalar = bool | int | float | str

_REMEDY = 'Give names with numbers, texts or booleans, such as {"lr": 0.1}. Keep larger settings in your own files.'


def config_text(config: Any) -> str:
    """Return a table of scalars as the ledger stores it. Every number keeps its type and all its digits.

    Raises:
        OptionError: `config` is no such table, or is too large.
    """
    text = json.dumps(_scalars(config), sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    if len(text) > MAX_CONFIG:
        raise OptionError(f"`config` has {len(text):,} characters, and the limit is {MAX_CONFIG:,}", remedy=_REMEDY)
    return text


def config_of(text: str | None) -> dict[str, Scalar]:
    """Return the table in a task's field `config`; an empty one if the task has none.

    Raises:
        OptionError: The text is no table of scalars. The contract does not check that.
    """
    try:
        return _scalars(json.loads(text or "{}"))
    except (ValueError, RecursionError) as error:
        raise OptionError("the task's `config` is not JSON", remedy=_REMEDY) from error


def _scalars(config: Any) -> dict[str, Scalar]:
    if not isinstance(config, Mapping):
        raise OptionError(f"`config` is a {type(config).__name__}, not a table", remedy=_REMEDY)
    table = {name: value.item() if isinstance(value, np.generic) else value for name, value in config.items()}
    for name, value in table.items():
        is_scalar = math.isfinite(value) if isinstance(value, float) else isinstance(value, int | str)
        if not (isinstance(name, str) and is_scalar):
            raise OptionError(f"`config` has {value!r:.40} under the name {name!r:.40}", remedy=_REMEDY)
    return table
