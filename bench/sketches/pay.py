"""Compute members' payments if their updates are visible, masked, or known only by random projections (sketches).

The scoring rule is `merit`, and the contract's code settles the rounds.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import numpy as np

from bench.fashion.data import Examples
from bench.pay.batches import settlements, task_of
from bench.pay.simulation import BUDGET, F
from bench.sketches.estimate import SketchedMovements
from bench.sketches.sketching import Sketched
from bench.sketches.training import Run
from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.scoring.gains import Measured, Movements
from fabric_fl.scoring.updates import Updates

if TYPE_CHECKING:
    from bench.sketches.networks import Network


def plain(run: Run, network: Network) -> np.ndarray:
    """Return each member's payment in a simulated task without masking, in which validators score the full updates.

    A payment of 1 is an equal share.
    """
    return _settle(run, [_by_gradient(movements, run, network) for movements in _plain_movements(run)])


def masked(run: Run) -> np.ndarray:
    """Return each member's payment in a simulated task with one secure aggregation group; 1 is an equal share.

    No single update can be read in such a task, so none is scored.
    """
    members = len(run.sizes)
    return _settle(run, [[([0.0], [0.0])] * members] * len(run.means), group_size=members)


def sketched(run: Run, network: Network, rounds: Sequence[Sketched]) -> np.ndarray:
    """Return each member's payment if scorers see only sketches (random projections) of updates, and use gradients."""
    return _settle(run, [_by_gradient(movements, run, network) for movements in _sketched_movements(run, rounds)])


def sketched_without_gradient(run: Run, network: Network, rounds: Sequence[Sketched]) -> np.ndarray:
    """Return each member's payment in a simulated task that is scored from sketches, without computing gradients.

    Validators see only sketches (random projections) of the updates, and use finite differences of their held-out loss.
    A payment of 1 is an equal share.
    """

    def scores(movements: SketchedMovements, held_out: Examples) -> Measured | None:
        """Return one scorer's scores of a round's updates, from finite differences of its held-out loss."""
        return movements.scores_by_losses(lambda model: float(network.losses(model.tensors.flat(), held_out).mean()))

    return _settle(run, [[scores(each, part) for part in run.held_out] for each in _sketched_movements(run, rounds)])


def _plain_movements(run: Run) -> Iterator[Movements]:
    """Yield, for each round of a simulated task, an object that scores the members' updates from their full values.

    This is the baseline for scoring from sketches (random projections) of the updates.
    """
    for number, weights in enumerate(run.models):
        rows = np.rint(np.concatenate(_this_and_last(run.updates, number)) * 2.0**F)
        yield Movements(Updates.of(rows), len(run.sizes), F, _model(weights), model_is_known=True)


def _sketched_movements(run: Run, rounds: Sequence[Sketched]) -> Iterator[SketchedMovements]:
    """Yield a `SketchedMovements` for each round of a simulated task.

    It estimates how much each of the round's updates lowers the loss, from random projections (sketches) of the
    updates.
    """
    for number, (weights, (matrix, sketches)) in enumerate(zip(run.models, rounds, strict=True)):
        yield SketchedMovements(matrix, sketches, _this_and_last(run.means, number), _model(weights))


def _this_and_last(by_round: np.ndarray, number: int) -> list[np.ndarray]:
    """Return `[by_round[number], by_round[number - 1]]`, or only the first item in round 0."""
    return [by_round[number], by_round[number - 1]] if number else [by_round[0]]


def _model(weights: np.ndarray) -> ModelBlob:
    """Return a flat vector of weights as a `ModelBlob` with a single tensor."""
    return ModelBlob(Tensors.in_order([("weights", weights)]))


def _by_gradient(movements: Movements | SketchedMovements, run: Run, network: Network) -> list[Measured | None]:
    """Let each member act as a validator of a round's updates, and return the scores that each one gives.

    A member estimates how much the updates lower the loss from the loss's gradient on its own held-out images.
    """
    halfway = movements.halfway().tensors.flat()
    return [movements.scores_by_slope(network.gradient(halfway, part)) for part in run.held_out]


def _settle(run: Run, scores: Sequence[Sequence[Measured | None]], group_size: int = 1) -> np.ndarray:
    """Return each member's total payment for these scores, computed with the chaincode's rules; 1 is an equal share.

    `scores` has the axes `[round, validator, kind of score, update]`, and is in units of the loss. There are two kinds
    of score: how much an update lowered the loss, and how much its novel component did. The novel component is what
    remains after projecting out earlier updates and the model's weights, so a copied update has none.
    """
    members, rounds = len(run.sizes), len(scores)
    task = task_of("merit", members, rounds)
    units = np.tile(np.arange(0, members, group_size), (rounds, 1))
    millionths = np.rint(1e6 * np.array(scores, np.float64)).astype(np.int64).swapaxes(1, 2)
    records = np.array([len(part.y) for part in run.held_out])
    settled = settlements(task, units, millionths, records, group_size)
    paid = [[settlement.payments.get(name, 0) for name in task.trainers] for settlement, _ in settled]
    return np.asarray(np.sum(paid, axis=0) * members / BUDGET)
