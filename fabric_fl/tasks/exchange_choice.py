"""Decide whether a new masked task makes the score exchange. Members bear its leaks only if somebody wants scores."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Literal

from fabric_fl.aggregation import decode_model
from fabric_fl.errors import FabricFLError
from fabric_fl.reporting.score_exchange import obstacle_to_exchange
from fl_chaincode.records import Task
from fl_chaincode.specification import EXCHANGE
from hlf.osutil.strictyaml import Field

Wish = Literal["never", "if paid", "if possible", "required"]


def read_wish(scoring: Field | None, earlier: Task | None) -> Wish:
    """Return what a creator wants, given the file's field `scoring` and the task that the new one continues."""
    if scoring is None:
        return inherited_wish(earlier)
    named = dict(scoring.named(r".+", "a setting")).get("exchange") if scoring.is_mapping else None
    if named is None:
        return "if possible"
    return "required" if named.plain() == EXCHANGE or named.boolean() else "never"


def inherited_wish(earlier: Task | None) -> Wish:
    """Return the wish of a creator who names no `scoring`. An unpaid task with an exchange had it named."""
    return "if possible" if earlier is not None and earlier.scoring.exchange and not earlier.budget else "if paid"


def with_exchange(spec: Mapping[str, Any], initial: bytes, wish: Wish) -> dict[str, Any]:
    """Return the fields of a new task, with `scoring.exchange` if it is wanted and nothing forbids it.

    Raises:
        FabricFLError: The creator has required an exchange that the task must not make.
    """
    if wish == "never" or (wish == "if paid" and not spec.get("budget")):
        return _with_version(spec, None)
    with suppress(KeyError, TypeError):  # The contract says what is wrong with such fields.
        weights = decode_model(initial).layout.size if initial else spec["model"]["size"] // 4  # A dry run has no blob.
        obstacle = obstacle_to_exchange(spec, weights)
        if obstacle and wish == "required":
            raise FabricFLError(
                f"{spec['id']} can make no score exchange, because {obstacle}",
                code="FL-TASK-SPEC",
                remedy="Change that, or leave out `exchange` under `scoring`.",
            )
        return _with_version(spec, None if obstacle else EXCHANGE)
    return dict(spec)


def with_stored_exchange(spec: Mapping[str, Any], stored: Task, wish: Wish) -> dict[str, Any]:
    """Return fields that follow an existing task in whether it makes the exchange, unless the creator has chosen."""
    versions: dict[Wish, int | None] = {"never": None, "required": EXCHANGE}
    return _with_version(spec, versions.get(wish, stored.scoring.exchange))


def _with_version(spec: Mapping[str, Any], version: int | None) -> dict[str, Any]:
    if not isinstance(spec.get("scoring"), dict):
        return dict(spec)
    scoring = {name: value for name, value in spec["scoring"].items() if name != "exchange"}
    return {**spec, "scoring": scoring if version is None else scoring | {"exchange": version}}
