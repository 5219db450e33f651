"""Decide how many bits the updates of a new task have.

Masked bytes do not pack, so a large masked model gets 16. Nothing is clipped for that, because a group sends 32 in any
round that needs them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fabric_fl.aggregation import decode_model
from fabric_fl.aggregation.usual_range import LARGE_MODEL
from fabric_fl.learning.registry import kind_of
from fabric_fl.tasks.value_range import may_add_up
from fl_chaincode.specification import ALL_WIDE, FULL_BITS, narrow_bits

_LINEAR_STEPS = ("fedavg", "fedavgm")
"""The other steps enlarge the rounding errors of small values, and trainers would have to fetch their state."""


def default_width(spec: Mapping[str, Any], initial: bytes) -> dict[str, int]:
    """Return the field `bits` for a task whose creator has not named it; nothing if its updates have 32."""
    server, quantisation = spec["server"], spec["quantisation"]
    if not (isinstance(server, dict) and isinstance(quantisation, dict)):  # The contract says what is wrong.
        return {}
    is_trained = kind_of(spec["model"]["kind"]).is_trained and not may_add_up(spec)
    can_narrow = is_trained and server.get("step") in _LINEAR_STEPS and quantisation.get("wide") != ALL_WIDE
    if spec.get("masking") and can_narrow and decode_model(initial).layout.size > LARGE_MODEL:
        return {"bits": narrow_bits(is_masked=True)}
    return {}


def inherited_width(earlier: Mapping[str, Any], *, is_masked: bool, server: object = None) -> dict[str, int]:
    """Return the field `bits` for a task that continues or copies another, whose record is `earlier`.

    Fewer bits become those that suit the new task's masking. But 8 lose more than 16, so a default never leads to them.
    A large model's 16 bits may have been the default. So they are not inherited by a task that is plain, or whose
    `server` changes to an adaptive step, because a new task of that kind gets 32.
    """
    is_large, masking = earlier["model"]["size"] > 4 * LARGE_MODEL, earlier.get("masking") or {}
    if earlier.get("bits") is None:
        return {"bits": FULL_BITS} if is_large and masking else {}
    step = earlier["server"]["step"]
    new_step = server.get("step", step) if isinstance(server, dict) else step
    is_newly_adaptive = step in _LINEAR_STEPS and new_step not in _LINEAR_STEPS
    if is_large and "fallback" in masking and (is_newly_adaptive or not is_masked):
        return {}
    return {"bits": narrow_bits(is_masked=is_masked)}
