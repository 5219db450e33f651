"""Evaluate the model that comes with an invitation on the invited organisation's own table, before it joins."""

from __future__ import annotations

import base64
import io
from pathlib import Path

from fabric_fl.analyses.jobs.external_validation import check_model
from fabric_fl.analyses.stats.discrimination import ValidationResult
from fabric_fl.data import ReadingOptions
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.models.model_file import SavedModel
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.network.membership.invitation import Invitation


def try_model(
    invitation: Invitation, data: Path, reading: ReadingOptions | None = None
) -> tuple[ValidationResult, tuple[str, ...]]:
    """Evaluate the model that came with an invitation on a local table; return the metrics and notes about the table.

    Raises:
        FabricFLError: The invitation has no model, or the table does not match the model's schema.
    """
    if not invitation.model:
        raise FabricFLError(
            "there is no model in this invitation",
            code="FL-JOIN-MODEL",
            remedy=f"Ask {invitation.host} for one with a model: `fabric-fl invite NAME --model TASK`.",
        )
    saved = SavedModel.load(io.BytesIO(base64.b64decode(invitation.model)))
    return check_model(TrainingTask.from_spec(saved.task), saved.weights, data, reading)
