"""Choose a task's default validators pseudo-randomly, with the task's ID as the seed."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from fabric_fl.reporting.validators import DRAWN
from fl_chaincode.canonical import H


def drawn_validators(task: str, trainers: Sequence[str], members: Collection[str]) -> list[str]:
    """Return a task's default validators: its trainers that are members, or all members if no trainer is one.

    If there are more than seven candidates, seven are drawn by a hash of the task's ID, so that any member can repeat
    the draw.

    Args:
        task: ID of the task.
        trainers: MSP IDs of its trainers.
        members: MSP IDs of the organisations that may validate.
    """
    candidates = [trainer for trainer in trainers if trainer in members] or list(members)
    lots = [H("fl/validators/v1", task, organisation) for organisation in candidates]
    first = sorted(lots)[:DRAWN]
    return [candidate for candidate, lot in zip(candidates, lots, strict=True) if lot in first]
