"""Record on the ledger that an organisation's data may be used for a purpose, optionally with a privacy budget."""

from __future__ import annotations

import os
from numbers import Real
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.data import ReadingOptions
from fabric_fl.jobs.context import OrganisationContext
from fabric_fl.learning.errors import OptionError
from fabric_fl.tasks.declarations import declare_data, declare_examples
from fabric_fl.tasks.dp_calibration import set_privacy_budget
from fl_chaincode.records import Declaration


def declare(
    member: OrganisationContext,
    purpose: str,
    data: Any,
    epsilon: float | None,
    delta: float | None,
    reading: ReadingOptions | None,
) -> Declaration:
    """Declare on the ledger that an organisation's data may be used for a purpose; optionally set a privacy budget."""
    if epsilon is None and delta is not None:
        raise OptionError("delta has no effect without epsilon", remedy="Add for example epsilon=3.")
    limits = [
        None if value is None else _positive_decimal_text(name, value)
        for name, value in (("epsilon", epsilon), ("delta", delta))
    ]
    ledger, msp_id = member.ledger, member.msp_id
    if isinstance(data, str | os.PathLike):
        declared = declare_data(ledger, msp_id, purpose, Path(data), None, reading, member.private)
    else:
        declared = declare_examples(ledger, msp_id, purpose, data, member.private)
    if limits[0] is not None:
        set_privacy_budget(ledger, msp_id, purpose, limits[0], limits[1])
        member.spending.restore_ledger()  # The ledger may have been restored from before the first budget.
    return declared


def _positive_decimal_text(name: str, value: object) -> str:
    if isinstance(value, bool) or not isinstance(value, Real) or not 0 < float(value) < np.inf:
        raise OptionError(f"{name} is {value!r}", remedy="Give a number above 0, such as epsilon=3 or delta=1e-5.")
    return np.format_float_positional(float(value), trim="-")
