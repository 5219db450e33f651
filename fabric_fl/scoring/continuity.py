"""Find the updates that do not continue their sender's earlier work, such as noise and copies with added noise.

A member's records leave the same trace in each of its updates, and noise and copies lack that trace. The test needs no
held-out records. An update is *unrelated* if all of these hold:

1. It resembles the model's last change, or another member's last update, at least as much as its sender's last one.
2. With the model's last change taken out, it still resembles that other member more, or it resembles its sender's last
   update less than half as much as is typical.
3. What remains then is close to that other member's last update, or resembles its sender's last update and the round's
   other updates no more than noise would. Training can be erratic enough to hide the trace, as when an epoch ends with
   a batch of one record, but it still moves in the few directions in which the others' training does.

An update far longer than the others can ruin the model, which also erases their traces. So the other members are not
tested in the round after it.

Resemblance is the cosine. Another member counts only if the sender follows it more than it follows the sender, so that
a member is not blamed for being copied. `bench/pay/idling.py` measures what the test finds, and its false alarms.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import compress
from statistics import median_high
from typing import TYPE_CHECKING

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.server_optimizers import STEPS
from fl_chaincode.specification import SCAFFOLD

if TYPE_CHECKING:
    from fabric_fl.scoring.updates import Float64
from fl_chaincode.records import Task

_MIN_MEMBERS, _MIN_WEIGHTS = 3, 8
"""The smallest tasks that were measured. With few weights, updates resemble each other by chance."""

_MIN_COSINE = 0.2
"""If the typical update resembles its sender's last one less than this, honest updates cannot be recognised either."""

_CLOSE = 0.5
"""The cosine from which an update is taken for a copy of another."""

_CHANCE, _MIN_CHANCE = 2.5, 0.1
"""Noise in n weights has cosines of about 1 / √n. Up to `_CHANCE` times that, or `_MIN_CHANCE`, counts as chance."""

_ROUNDING = 1e-3
"""What remains of an update without the model's last change is a rounding error, if it is this much shorter."""


def is_tested(task: Task) -> bool:
    """Return whether a task's updates can be tested.

    Masks hide single updates. Noise and server momentum gave false alarms in 6% of the simulated tasks or more,
    and SCAFFOLD removes on purpose what is particular to a member's records.
    """
    has_momentum = task.server.step in STEPS and STEPS[task.server.step].has_plain_momentum
    has_no_trace = task.privacy is not None or has_momentum or task.training.algorithm == SCAFFOLD
    return task.scoring.by_merit and task.masking is None and not has_no_trace


class Continuity:
    """Remember each member's latest update from round to round, and test its next one.

    Vectors may be sketches (`Updates.sketches`). They are kept only in memory, so nobody is tested in the first round
    after a restart, or after a round that this validator did not score.
    """

    def __init__(self) -> None:
        self._latest: dict[str, Float64] = {}
        self._change: Float64 | None = None
        self._overlong: frozenset[str] = frozenset()
        self._round: tuple[str, str, Mapping[str, Float64], Float64, frozenset[str]] | None = None

    def unrelated(
        self, base: str, result: str, updates: Mapping[str, Float64], change: Float64, overlong: Iterable[str] = ()
    ) -> tuple[str, ...]:
        """Return the members whose updates in a round are unrelated to their latest earlier ones.

        Args:
            base: The digest of the model from which the round started.
            result: The digest of the round's model. The round counts as committed once the next one starts from it.
            updates: Each member's update.
            change: The model's change in this round, with the updates' sign.
            overlong: The members whose overlong updates are in the round's model, and can have ruined it. Only they are
                tested in the next round.
        """
        self._start_from(base)
        self._round = base, result, updates, change, frozenset(overlong)
        known = [member for member in updates if member in self._latest]
        if self._change is None or len(known) < _MIN_MEMBERS or len(change) < _MIN_WEIGHTS:
            return ()
        now, before = (np.stack([vectors[member] for member in known]) for vectors in (updates, self._latest))
        unrelated = compress(known, _are_unrelated(now, before, self._change))
        return tuple(member for member in unrelated if self._overlong <= {member})

    def _start_from(self, base: str) -> None:
        """Remember the last tested round if it led to `base`. If it was aborted, the rounds before it still count."""
        if self._round is None:
            return
        last_base, last_result, updates, change, overlong = self._round
        if base == last_result:
            self._latest, self._change = {**self._latest, **updates}, change
            self._overlong = overlong
        elif base != last_base:
            self._latest, self._change = {}, None


def _are_unrelated(now: Float64, before: Float64, change: Float64) -> npt.NDArray[np.bool_]:
    """Apply the test to the members' updates and their last ones, `[members, weights]`, and the model's last change."""
    now, before, change = _directions(now), _directions(before), _directions(change)
    whole = _products(now, before)
    new, old = (_directions(each - _products(each, change[None]) * change, _ROUNDING) for each in (now, before))
    rest = _products(new, old)
    typical = median_high(rest.diagonal())
    is_replay = whole.diagonal() <= np.maximum(0, _products(now, change[None])[:, 0])
    has_no_trace = (rest.diagonal() < typical / 2) | _follows(rest)
    is_forged = (has_no_trace & _are_like_noise(new, rest.diagonal())) | _follows(rest, _CLOSE)
    return np.asarray((typical >= _MIN_COSINE) & (is_replay | _follows(whole)) & is_forged)


def _are_like_noise(directions: Float64, own: Float64) -> npt.NDArray[np.bool_]:
    """Return whether chance explains each update's cosines with the others, and that with its sender's last (`own`)."""
    cosines = _products(directions, directions)
    np.fill_diagonal(cosines, own)
    return np.asarray(np.square(cosines).mean(axis=1) < max(_MIN_CHANCE**2, _CHANCE**2 / directions.shape[1]))


def _follows(cosines: Float64, least: float = -1.0) -> npt.NDArray[np.bool_]:
    """Return whether each member follows another; `cosines[i, j]` compares i's update with j's last one."""
    to_beat = np.maximum(cosines.diagonal()[:, None], cosines.T).clip(min=least)
    return np.asarray((cosines > to_beat + _ROUNDING**2).any(axis=1))


def _directions(vectors: Float64, shortest: float = 0.0) -> Float64:
    """Return the vectors scaled to length 1; those no longer than `shortest` become zero."""
    lengths = np.sqrt(np.square(vectors).sum(axis=-1, keepdims=True))
    return np.asarray(np.divide(vectors, lengths, out=np.zeros_like(vectors), where=lengths > shortest))


def _products(left: Float64, right: Float64) -> Float64:
    return np.asarray(np.einsum("ik,jk->ij", left, right))  # Unlike `@`, this wakes no threads of BLAS.
