"""Read a linked regression's design from its task, and list the arrays in each party's update."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping
from functools import lru_cache

from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.linked.columns import LinkedDesign
from fabric_fl.analyses.linked.mpc import PARTIES
from fabric_fl.analyses.linked.record_linkage import records_in
from fabric_fl.analyses.linked.report import TotalsLayout
from fabric_fl.data.spec import DataSpec
from fl_chaincode.records import Round, Task
from fl_chaincode.training.mpc_messages import party_order

KIND = "crossed-"
"""The prefix of a linked model's kind: `crossed-linear` and `crossed-logistic`."""


@lru_cache(maxsize=8)
def design_of(kind: str, architecture: str, data: str | None) -> LinkedDesign:
    """Return the regression that a task's record describes.

    Raises:
        StudyError: The record does not describe a valid linked regression.
    """
    try:
        return LinkedDesign(kind.removeprefix(KIND), json.loads(architecture), DataSpec.from_text(data or ""))
    except (TypeError, ValueError, RecursionError) as error:
        raise StudyError(f"the task's model describes no regression: {error}") from error


def pieces_of(task: Task, round_: Round) -> Mapping[str, Mapping[str, int]]:
    """Return each party's array names and lengths in its update for a linked analysis; {} for other tasks."""
    if task.crossing is None or len(round_.selected) != len(PARTIES):
        return {}
    design = design_of(task.model.kind, task.model.architecture, task.data)
    shapes = {name: math.prod(shape) for name, shape in TotalsLayout.of(design).shapes.items()}
    return {who: dict(pieces_at(party, shapes)) for party, who in enumerate(party_order(round_))}


def records_brought(task: Task, round_: Round, sizes: Mapping[str, int]) -> dict[str, int]:
    """Return the number of complete records that each organisation submitted for linkage, by organisation name.

    The numbers follow from `sizes`, the sizes of the protocol messages that carry the hashed identifiers.
    """
    crossing, owners = design_of(task.model.kind, task.model.architecture, task.data).crossing, party_order(round_)
    return {
        part.name or part.owner: records_in(sizes, owners.index(part.owner), len(crossing.by))
        for part in crossing.parts
    }


def pieces_at(party: int, sizes: Mapping[str, int]) -> list[tuple[str, int]]:
    """Return the name and length of each array in one party's update for a linked regression, in order.

    `sizes` gives the length of each sum that the secure computation reveals. To reveal a sum, each pair of the four
    parties sends one message, so a party's update has three messages per sum. The coefficients, "beta", come last if
    `sizes` has them.
    """
    pairs = [f"{min(party, other)}{max(party, other)}" for other in PARTIES if other != party]
    names = sorted(f"{name}.{pair}" for name in sizes for pair in pairs if name != "beta")
    beta = [("beta", sizes["beta"])] if "beta" in sizes else []
    return [*((name, sizes[name.partition(".")[0]]) for name in names), *beta]
