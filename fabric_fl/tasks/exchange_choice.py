"""Decide whether a new masked task makes the score exchange. Members bear its leaks only if somebody wants scores."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Literal

from fabric_fl.aggregation import decode_model
from fabric_fl.errors import FabricFLError
from fabric_fl.reporting.score_exchange import most_weights, obstacle_to_exchange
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
    return "required" if named.is_text(str(EXCHANGE)) or named.boolean() else "never"


def other_settings(scoring: Field) -> Any:
    """Return a file's field `scoring` as the ledger writes it, without the setting that `read_wish` reads."""
    if not scoring.is_mapping:
        return scoring.plain()
    return {name: setting.plain() for name, setting in scoring.named(r".+", "a setting") if name != "exchange"}


def inherited_wish(earlier: Task | None) -> Wish:
    """Return the wish of a creator who names no `scoring`: that which the earlier task's creator must have had."""
    if earlier is None:
        return "if paid"
    if earlier.scoring.exchange:
        return "if paid" if earlier.budget else "if possible"
    could_have = earlier.budget and not obstacle_to_exchange(earlier.to_json(), most_weights(earlier))
    return "never" if could_have else "if paid"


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
