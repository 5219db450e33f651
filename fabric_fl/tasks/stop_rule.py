"""Read a task's stop rule, whose `target` and `min_delta` the ledger stores in millionths."""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal
from typing import Any

from fabric_fl.aggregation.metric_direction import direction_of, is_proportion
from fabric_fl.reporting.target_scale import SCALED_METRICS, target_scale
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.records import Task
from hlf.osutil.strictyaml import Field

LIMITS = ("target", "min_delta")
_ONE = 10**6


def limits_in_millionths(written: Field) -> dict[str, int]:
    """Return the limits that a stop rule names. A rule with `v` is a copy of the ledger's, which has millionths."""
    settings, limits = _settings(written), {}
    for name in LIMITS & settings.keys():
        is_copied = "v" in settings and isinstance(settings[name].plain(), int)
        millionths = settings[name].number() * (1 if is_copied else _ONE)
        if millionths != int(millionths):
            raise settings[name].error("the ledger keeps six digits after the point")
        limits[name] = int(millionths)
    return limits


def as_written(stop: Mapping[str, Any]) -> dict[str, Any]:
    """Return a stop rule of the ledger as a task file has it: without `v`, so that whole numbers count as written."""
    limits = {name: f"{Decimal(stop[name]) / _ONE:f}" for name in LIMITS if stop.get(name) is not None}
    return {name: value for name, value in stop.items() if name != "v"} | limits


def in_column_unit(stop: Mapping[str, Any], written: Field | None, earlier: Task) -> dict[str, int]:
    """Return the inherited limits of a rule in the target's unit, if the earlier task has scaled its errors."""
    scale = target_scale(earlier)
    if scale is None or stop["metric"] not in SCALED_METRICS:
        return {}
    inherited = [name for name in LIMITS if stop.get(name) and name not in _settings(written)]
    return {name: round(stop[name] * scale.factor) for name in inherited}


def former_readings(written: Field | None) -> dict[str, Any]:
    """Return the settings that a task of an earlier release can have for this rule, in place of today's.

    Whole numbers counted as millionths up to 0.10.0, and "max" was the default for every metric up to 0.6.0.
    """
    settings = _settings(written)
    whole = {name: settings[name].plain() for name in LIMITS & settings.keys()}
    limits = {name: value for name, value in whole.items() if isinstance(value, int)}
    return limits | ({} if "direction" in settings else {"direction": "max"})


def objection_to(stop: Mapping[str, Any], written: Field, *, has_direction: bool) -> Exception | None:
    """Return the error for a rule that no new task may have; None if the rule can work.

    Args:
        stop: The rule as the ledger has it, with its defaults.
        written: The rule in the file or call.
        has_direction: Whether its direction is named or inherited.
    """
    metric, settings = str(stop["metric"]), _settings(written)
    for name in (name for name in LIMITS if name in settings):
        number = Decimal(stop[name]) / _ONE
        if is_proportion(metric) and number > 1:
            example = f'For {number:f}% write {number / 100:f} or "{number:f}%"' if number <= 100 else "Write at most 1"
            return settings[name].error(
                f"{metric} is a proportion from 0 to 1, so it never reaches {number:f}. {example}. If your own "
                "`evaluate` returns per cent, divide by 100 there"
            )
        if abs(stop[name]) > MAX_INTEGER:
            return settings[name].error(f"the ledger keeps numbers up to {MAX_INTEGER // _ONE:,}")
    if not has_direction and direction_of(metric) is None:
        return written.error(
            f'it is not known whether a lower or a higher {metric} is better: add the `direction` "min" or "max"'
        )
    return None


def _settings(written: Field | None) -> dict[str, Field]:
    return dict(written.named(r".+", "a setting")) if written is not None and written.is_mapping else {}
