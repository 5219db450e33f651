"""Simulate a curious member that reconstructs the others' updates from their random projections (sketches).

A member's *difference* is its update minus the mean update. The partner knows R times each difference, and has examples
of what differences look like. It takes the most likely difference under a Gaussian prior: half of the prior's variance
lies along the examples, and half is spread over the weights in proportion to the examples' squares.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np
from scipy import sparse

from bench.fashion.data import CLASSES, CONCENTRATION, Examples
from bench.sketches.sketching import K, Sketched
from bench.sketches.training import Run

if TYPE_CHECKING:
    from bench.sketches.networks import Network

TRIAL_ROUNDS, TRIALS = (4, 11, 19), 12
"""The rounds, counted from 0, whose models the partner trains on trial, and how often it trains each."""

RECORDS = 100
"""How many records of each member the partner knows, at most."""

_PASSING = 0.5  # the share of a difference's variance that the partner expects to change from round to round


class Partner:
    """A simulated curious member that reconstructs how the other members' updates differ from the mean update.

    It is the member of median size. It uses its own images and updates, all members' numbers of images, the models, the
    mean updates, and the sketches (random projections) of the others' updates.

    Attributes:
        others: The indices of the other members.
        own: Its own updates minus the mean updates, `[rounds, weights]`.
    """

    def __init__(self, run: Run, rounds: Sequence[Sketched]) -> None:
        index = int(np.argsort(run.sizes)[len(run.sizes) // 2])
        self.others = [member for member in range(len(run.sizes)) if member != index]
        self.own: np.ndarray = run.updates[:, index] - run.means
        self._images, self._sizes, self._models, self._means = run.training[index], run.sizes, run.models, run.means
        self._matrices = [each.matrix for each in rounds]
        seen = zip(rounds, run.means, strict=True)
        self._sums = np.array([each.sketches[self.others] - each.matrix @ mean for each, mean in seen])

    def guess_from_sizes(self) -> np.ndarray:
        """Guess how each other member's updates differ from the mean update, summed over rounds, without sketches.

        This baseline uses only what secure aggregation reveals anyway. The curious member knows the others' mean
        update, and supposes that each update is in proportion to its member's number of images. The result is
        `[others, weights]`.
        """
        sizes = np.array(self._sizes)[self.others]
        mean = self._means.sum(axis=0)
        of_others = mean - self.own.sum(axis=0) * len(self._images.y) / sizes.sum()
        return np.asarray(np.outer(sizes / np.average(sizes, weights=sizes), of_others) - mean)

    def examples_at_hand(self) -> np.ndarray:
        """Return vectors that resemble other members' deviations from the mean update, as a prior for `rebuild`.

        They are those that the curious member has without extra training: its own deviations, and the mean updates.
        """
        return np.vstack([self.own, self._means])

    def trial_examples(self, network: Network, random: np.random.Generator) -> np.ndarray:
        """Return vectors that resemble other members' deviations from the mean update, as a prior for `rebuild`.

        The curious member imitates the others: it trains on samples of its own images with random class proportions,
        and subtracts the round's mean update from each result.
        """
        x, y = self._images
        counts, size = np.bincount(y, minlength=CLASSES), int(np.mean(self._sizes))
        examples = []
        for number in np.repeat(TRIAL_ROUNDS, TRIALS):
            chances = random.dirichlet([CONCENTRATION] * CLASSES)[y] / counts[y]
            rows = random.choice(len(y), size, p=chances / chances.sum())
            update = network.update(self._models[number], Examples(x[rows], y[rows]), random)
            examples.append(update - self._means[number])
        return np.array(examples)

    def rebuild(self, examples: np.ndarray | None = None, rounds: slice = slice(None)) -> np.ndarray:
        """Estimate the direction in which each other member's updates differ from the mean update, `[others, weights]`.

        This simulates an attack by an honest-but-curious member, which sees random projections (sketches) of the
        updates in `rounds`. Each row is a unit vector. `examples` are vectors that resemble such differences, and
        define a Gaussian prior; without them, all directions are equally likely.
        """
        matrix = sparse.vstack(self._matrices[rounds], format="csr")
        sums = np.hstack(list(unit(self._sums[rounds]))).T
        if examples is None:
            return unit((matrix.T @ sums).T)
        directions = unit(examples) / np.float32(len(examples) ** 0.5)
        variances = (directions**2).sum(axis=0)
        along = matrix @ directions.T
        covariance = (along @ along.T + (matrix.multiply(variances) @ matrix.T).toarray()) / 2
        solved = np.linalg.solve(covariance + _PASSING / K * np.eye(len(sums)), sums)
        return unit(solved.T @ along @ directions + (matrix.T @ solved).T * variances)

    def differences(self, directions: np.ndarray, number: int) -> np.ndarray:
        """Estimate how each other member's update differs from the mean update in round `number`, `[others, weights]`.

        `directions` has the estimated direction of each difference as a unit vector. Each is scaled to the length that
        the difference has in the round's random projection (sketch).
        """
        return np.asarray(directions * np.linalg.norm(self._sums[number], axis=1, keepdims=True), np.float32)


def cosines(rebuilt: np.ndarray, true: np.ndarray) -> np.ndarray:
    """Return the cosine similarities of two arrays of vectors, along the last axis."""
    return np.asarray((unit(rebuilt) * unit(true)).sum(axis=-1))


def unit(vectors: np.ndarray) -> np.ndarray:
    """Scale vectors to an L2 norm of 1 along the last axis."""
    return np.asarray(vectors / np.linalg.norm(vectors, axis=-1, keepdims=True))


def known_records(parts: Sequence[Examples]) -> Examples:
    """Return the records that the curious member is assumed to know, and whose owners it tries to identify.

    They are the first records of each member in `parts`, equally many of each, concatenated in the members' order.
    """
    count = min(RECORDS, *(len(part.y) for part in parts))
    return Examples(*(np.concatenate([array[:count] for array in arrays]) for arrays in zip(*parts, strict=True)))


def owners_found(losses: np.ndarray) -> float:
    """Return the success rate of an attack that guesses which of two members owns a record; 0.5 is chance.

    The attacker has estimated each member's locally trained models, and picks the member whose models have the lower
    loss on the record. The true owner is paired with every other member, and a tie counts as half a success.

    Args:
        losses: Each record's loss, summed over each member's estimated models, `[members, records]`. The records are
            ordered by owner, as `known_records` returns them.
    """
    members = len(losses)
    by_owner = losses.reshape(members, members, -1)  # [supposed member, owner, record]
    wins = (np.sign(by_owner - np.einsum("iir->ir", by_owner)) + 1) / 2
    return float(wins[~np.eye(members, dtype=bool)].mean())
