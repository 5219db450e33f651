"""Whether a study has a column that names its organisations: its sums by that column are then those of single ones."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from fabric_fl._waivers import SITE_COLUMN, how_to_waive
from fabric_fl.data import DataSpec, SchemaError
from fabric_fl.data.schema import Category
from fabric_fl.data.words import folded
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger


class NamedError(FabricFLError):
    """A study's sums would be told for single organisations."""

    code = "FL-DATA-ORGANISATION"


def require_unnamed(ledger: FLLedger, spec: Mapping[str, Any]) -> None:
    """Refuse a study by whose columns single organisations could be told apart.

    Args:
        ledger: Knows what organisations are called.
        spec: What tasks:Create would take.

    Raises:
        NamedError: It names the column and the organisations.
    """
    kind, data = spec["model"]["kind"], spec.get("data")
    if not kind_of(kind).results or data is None or ledger.find_task(str(spec["id"])) is not None:
        return
    try:
        schema, options = DataSpec.from_text(data).schema, json.loads(spec["model"]["architecture"])
    except (SchemaError, ValueError):  # the contract, or whoever reads the task, says what is wrong
        return
    used = {part for name in options.get("columns") or () for part in (name, *name.split(":"))} | {options.get("by")}
    trainers = {
        folded(word): participant.name
        for participant in ledger.participants()
        if participant.msp_id in spec["trainers"]
        for word in (participant.msp_id, participant.name)
    }
    for column in schema.columns:
        if not isinstance(column, Category) or column.name not in used:
            continue
        words = (folded(word) for level in column.levels for word in (level.name, *level.aliases))
        named = dict.fromkeys(trainers[word] for word in words if word in trainers)
        if len(named) > 1:
            raise NamedError(
                f"{column.name} distinguishes {', '.join(named)}, so all members could read the totals of single "
                "organisations",
                remedy=f"Leave {column.name} out of the model's columns: the model already has an intercept for each "
                f"organisation. To create it anyway, add {how_to_waive(SITE_COLUMN)}.",
            )
