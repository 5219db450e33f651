"""Recognise a contract of an earlier release by the code with which it rejects a call, and find what it accepts.

Members upgrade their programs at different times, so a channel's contract may be older than this one. A caller tries
the newest form of a call first. The wording of a rejection is never compared, because it differs between releases.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import Enum
from typing import Any

from fabric_fl.errors import FabricFLError
from fl_chaincode.errors import parse
from fl_chaincode.specification import GUARD_RULE
from hlf.gateway.errors import GatewayError


class Unknown(Enum):
    """What an older contract may not know of a valid call, with the code of its rejection."""

    FUNCTION = "FL-FUNCTION-UNKNOWN"
    ARGUMENT = "FL-ARGUMENT-COUNT"
    FIELD = "FL-JSON-FIELD"
    VALUE = "FL-ARGUMENT-INVALID"


def is_too_old(error: FabricFLError, *unknown: Unknown) -> bool:
    """Return whether the contract has rejected a call for not knowing one of these parts of it."""
    codes = {error.code}
    if isinstance(error, GatewayError):  # Fabric passes the contract's code on inside a text.
        texts = (error.message, *(detail.message for detail in error.details))
        codes = {code for code, _ in filter(None, map(parse, texts))}
    return any(each.value in codes for each in unknown)


class SkippedIfTooOld:
    """A `with` block that ends without an error if the contract does not know one of these parts of a call in it."""

    def __init__(self, *unknown: Unknown) -> None:
        self._unknown = unknown

    def __enter__(self) -> None:
        return None

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> bool:
        return isinstance(error, FabricFLError) and is_too_old(error, *self._unknown)


def with_first_guard(spec: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a task specification whose guard, if it has the newest, has version 1 instead."""
    guard = spec.get("guard")
    if not isinstance(guard, Mapping) or guard.get("v") != GUARD_RULE:
        return spec
    return {**spec, "guard": {name: value for name, value in guard.items() if name != "steps"} | {"v": 1}}


def task_fallbacks(spec: Mapping[str, Any], newest: Mapping[str, Any]) -> Iterator[tuple[Mapping[str, Any], str]]:
    """Yield (task specification, warning) pairs to try in turn if an older chaincode rejects the `newest` one.

    Each specification omits one further feature that older chaincodes lack, and the warning says what the user loses.
    `spec` is the user's original specification, before the newest variants of its algorithms were selected.
    """
    quantisation = newest.get("quantisation")
    if isinstance(quantisation, Mapping) and "statistics" in quantisation:
        newest = {**newest, "quantisation": {name: quantisation[name] for name in quantisation if name != "statistics"}}
        yield newest, "has no scale for this model's large running statistics, so their changes may not fit"
    if newest.get("guard") is not None:
        newest = {name: value for name, value in newest.items() if name != "guard"}
        yield newest, "has no guard, so one member's overlong update can ruin the model"
    if newest.get("stop") != spec.get("stop"):
        newest = {**newest, "stop": spec["stop"]}
        yield newest, "stops wrongly if a loss is above a million or below a millionth"
    if newest.get("training") != spec.get("training"):
        newest = {**newest, "training": spec["training"]}
        yield newest, "has only the first rule of SCAFFOLD, which can settle on a wrong model"
    rule = spec.get("aggregation")
    if isinstance(rule, Mapping) and "heaviest" in rule:
        newest = {**newest, "aggregation": {name: value for name, value in rule.items() if name != "heaviest"}}
        yield newest, "does not limit the weight of one organisation"
    if newest.get("masking") != spec.get("masking"):
        yield {**newest, "masking": spec["masking"]}, "forms new groups for each masked task"
