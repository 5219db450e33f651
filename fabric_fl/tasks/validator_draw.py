"""Who checks the rounds of a task whose file does not say it: drawn by lot among many."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from fabric_fl.reporting.validators import DRAWN
from fl_chaincode.canonical import H


def drawn_validators(task: str, trainers: Sequence[str], members: Collection[str]) -> list[str]:
    """Return who is to check a task: its trainers, or where none of them is a member, the consortium.

    Of more than seven, seven are drawn. The lot follows from the task's id, so that everybody can draw it again.

    Args:
        task: Its id.
        trainers: MSP ids.
        members: Organisations that may check.
    """
    candidates = [trainer for trainer in trainers if trainer in members] or list(members)
    lots = [H("fl/validators/v1", task, organisation) for organisation in candidates]
    first = sorted(lots)[:DRAWN]
    return [candidate for candidate, lot in zip(candidates, lots, strict=True) if lot in first]
