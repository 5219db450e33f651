"""Compare a member's own update with the others' on its held-out records, to notice data that differ from theirs.

A member's loss alone is a weak sign of wrong labels or columns, because its records may simply be harder. That cancels
out between two losses on the same records. If all members' data are alike, the others' mean update is usually at least
as good there as the member's own, since more records went into it.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import numpy as np

from fabric_fl.aggregation import Layout, ModelBlob, RoundInputs
from fabric_fl.aggregation.millionths import COMPARED_MODEL, FEWEST_COMPARED
from fabric_fl.learning.own_code.architecture import KIND, Architecture
from fabric_fl.learning.registry import kind_of
from fabric_fl.scoring.updates import Float32, Held, Row, flat_weights

Vector = Callable[[], Float32]
"""A function that returns a vector in a new array. A large model's vectors do not all fit into memory at once."""

if TYPE_CHECKING:
    from fl_chaincode.records import Task


def compares_own_update(task: Task, member: str) -> bool:
    """Return whether a member publishes its `own_advantage` in a task.

    With noise, a single update is always worse than a mean of several. Personalised layers are trained together with
    the member's own update, and so favour it. In both cases, the comparison would show nothing.
    """
    is_scored = task.scoring.rule != "none" and task.rounds >= COMPARED_MODEL and task.k >= FEWEST_COMPARED
    is_comparable = kind_of(task.model.kind).is_trained and task.privacy is None and not _is_personalised(task)
    return is_scored and is_comparable and member in task.trainers and member in task.validators


def _is_personalised(task: Task) -> bool:
    return bool(task.own or (task.model.kind == KIND and Architecture.from_text(task.model.architecture).local))


def own_advantage(weights: Vector, own: Vector, others: Vector, loss: Callable[[Float32], float]) -> int | None:
    """Return by how much a member's own update lowers its held-out loss more than the others' mean update does.

    The longer update is first shortened to the other's length, because more records or a higher learning rate make an
    update longer without changing the data.

    Args:
        weights: The flat weights from which the round began.
        own: The member's update, as the initial minus the final weights.
        others: The mean of the other members' updates.
        loss: Returns the held-out loss of flat weights.

    Returns:
        100 times the logarithm of the two losses' ratio; None if an update is zero, or a loss is not positive.
    """
    lengths = [_length(update()) for update in (own, others)]
    if not all(0 < length < math.inf for length in lengths):
        return None

    def loss_after(update: Vector, length: float) -> float:
        moved = update()
        moved *= np.float32(-min(lengths) / length)
        moved += weights()
        return loss(moved)

    mine, theirs = map(loss_after, (own, others), lengths)
    if not (0 < mine < math.inf and 0 < theirs < math.inf):
        return None
    return round(100 * (math.log(theirs) - math.log(mine)))


def _length(vector: Float32) -> float:
    return math.sqrt(np.einsum("i,i", vector, vector, dtype=np.float64))


def advantage_in_round(
    inputs: RoundInputs,
    rows: Sequence[Row],
    layout: Layout,
    member: str,
    unmasked: Float32 | None,
    loss: Callable[[ModelBlob], float],
) -> int | None:
    """Return `own_advantage` for a round; None also if the round lacks the member's update, or has too few.

    Args:
        inputs: The inputs of the round's aggregation.
        rows: The included updates, or their masking groups.
        layout: The names and shapes of the model's tensors.
        member: The MSP ID of the member that measures.
        unmasked: In a masked round, that member's flat update as it went into the sum; None if a restart has lost it.
        loss: Returns a model's held-out loss.
    """
    examples = {update.participant: update.num_examples for row in rows for update in row}
    if member not in examples or len(examples) < FEWEST_COMPARED or (inputs.groups and unmasked is None):
        return None
    if unmasked is not None and not unmasked.any():  # Publishing nothing would reveal that its masked update is zero.
        return 0
    bound = inputs.bound if inputs.groups else None
    updates = Held().updates(rows, layout.size, bound, layout, inputs.scales(layout), inputs.wide)
    unit, theirs = 2.0**-inputs.f, sum(examples.values()) - examples[member]
    shares = np.array([sum(update.num_examples for update in row) / theirs for row in rows])
    is_own = np.array([row[0].participant == member for row in rows])

    def own() -> Float32:
        return updates.combined(unit * is_own) if unmasked is None else unmasked.copy()

    def others() -> Float32:
        if unmasked is None:
            return updates.combined(unit * shares * ~is_own)
        mean = unmasked * np.float32(-examples[member] / theirs)
        updates.add_combined(unit * shares, mean)
        return mean

    return own_advantage(
        lambda: flat_weights(inputs.model)[1], own, others, lambda flat: loss(ModelBlob(layout.split(flat)))
    )
