"""Errors raised while decoding, masking and aggregating updates.

FabricFLError
├── BlobError            an invalid blob; its code is one of `REFUSALS` or FL-BLOB-…
├── NotFiniteError       a training result that holds NaN or an infinity
├── AggregationError     a round that this validator cannot aggregate at present
├── MaskingError         an update that cannot be masked, and is therefore not sent
└── WorkerError          the aggregation worker process failed
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

from fabric_fl.errors import FabricFLError
from fl_chaincode.specification import (
    GROUP_INCOMPLETE,
    KRUM_EXCLUDED,
    MASK_SUM_INVALID,
    NO_REPORT,
    NORM_EXCEEDED,
    TOO_LONG,
)

SIZE = "FL-BLOB-SIZE"
HEADER = "FL-BLOB-HEADER"
"""A blob's header is damaged, or describes another round or other arrays than expected.

Its author must publish it again. A custom trainer returns one array for each of the model's, of the same shape.
"""
BOUND = "FL-BLOB-BOUND"
"""An update was left out because one of its values is outside the task's range.

Its sender should check its trainer. If such values are intended, create a task with a larger `quantisation.bound`.
"""

REFUSALS = (SIZE, HEADER, BOUND, NORM_EXCEEDED, TOO_LONG, NO_REPORT, KRUM_EXCLUDED, GROUP_INCOMPLETE, MASK_SUM_INVALID)
"""Rejection codes for an attestation's `refused`. They are part of the result, so all validators must agree on them."""

RULE_GUIDE = "`fabric-fl docs own-algorithm`"


class BlobError(FabricFLError):
    """A blob is not the canonical encoding of the expected model, update or state."""

    code = "FL-BLOB-INVALID"
    remedy = "Fetch the blob again. If the error remains, its author must publish it again."


class NotFiniteError(FabricFLError):
    """An update contains NaN or infinity, which the protocol does not allow."""

    code = "FL-UPDATE-NOT-FINITE"
    remedy = "Lower the learning rate, or look for NaN and outliers in the training data."


class AggregationError(FabricFLError):
    """A round that this validator cannot aggregate at present.

    Attributes:
        participants: The participants whose updates caused the error.
        refused: The rejection code of each invalid update, by participant.
    """

    code = "FL-AGGREGATE-FAILED"
    remedy = "The round can be aborted and run again; what was committed is untouched."

    def __init__(
        self,
        message: str,
        *,
        code: str | None = None,
        remedy: str | None = None,
        participants: tuple[str, ...] = (),
        refused: Mapping[str, str] = MappingProxyType({}),
    ) -> None:
        super().__init__(message, code=code, remedy=remedy)
        self.participants = participants
        self.refused = dict(refused)


class MaskingError(FabricFLError):
    """An update that cannot be masked, and is therefore not sent."""

    code = "FL-MASK-FAILED"
    remedy = "Send no updates from here until this is understood; `fabric-fl masks rehearse TASK` names who is wrong."


class WorkerError(FabricFLError):
    """The aggregation worker could not be started, or died twice during one request."""

    code = "FL-WORKER-FAILED"
    remedy = (
        "The process's standard error has the reason, often a lack of memory. Then start it again: nothing is lost."
    )


class RuleError(FabricFLError):
    """A task's own rule was not given, is not the task's, or cannot be used in this way."""

    code = "FL-OWN-RULE"
    remedy = f"See {RULE_GUIDE}."


class RuleFailedError(RuleError):
    """A task's own rule has raised an exception, or has not returned a finite factor for each update."""

    code = "FL-OWN-RULE-FAILED"
    remedy = (
        "Correct the rule, and create another task with it. `create_task(ID, {'from': TASK}, aggregation=…)` continues "
        "from the last model."
    )
