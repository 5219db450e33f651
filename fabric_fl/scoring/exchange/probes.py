"""A prober's own arithmetic: make its two probes, check the products that the answers give, and turn them into scores.

All vectors here are sketches.

References:
    Chida et al. 2018, Fast Large-Scale Honest-Majority MPC for Malicious Adversaries (the secret factor).
"""

from __future__ import annotations

import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Self

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.unscored import FALSE, UnscoredError
from fabric_fl.scoring.blas import single_threaded_blas
from fabric_fl.scoring.exchange.field import PRIME, Elements, matmul, signed, times, to_field
from fabric_fl.scoring.gains import CLIP_MULTIPLE, without_known
from fabric_fl.scoring.updates import Float64

Sums = Mapping[tuple[str, ...], npt.NDArray[np.int64]]
"""The sketch of each included group's sum, by the group's members."""

_LONGEST, _SHORTEST = 2**12, 2**7
"""The lengths to which a probe is scaled. Rounding it then changes a cosine by 0.0001, or by 0.002."""
_USUAL_LIMIT, _HIGHEST_LIMIT = 2**48, 2**54
"""The largest accepted product. A false one is random, and passes once in 4,096 times, or once in 64."""
_HEADROOM = 16
"""How many times as long as the prober's own integers, and as each group's sum, a member's may at least be."""


@single_threaded_blas()
def gradient_from_update(own: Float64, mean: Float64, loss_fall: float) -> Float64:
    """Return a stand-in for the gradient: the own update's direction, as steep as the mean update lowered the loss."""
    lengths = float(np.linalg.norm(own) * np.linalg.norm(mean))
    return own * (max(loss_fall, 0.0) / lengths if lengths else 0.0)


@dataclass(frozen=True)
class Probes:
    """A prober's secrets in one round.

    Attributes:
        integers: The two rounded probes, `[2, width]`.
        scales: What one of these integers stands for, in each probe.
        factors: The nonzero element by which each probe is multiplied, so that nobody can add a chosen error.
        limit: The largest magnitude of an accepted product.
    """

    integers: npt.NDArray[np.int16]
    scales: Sequence[float]
    factors: Sequence[int]
    limit: int

    @classmethod
    @single_threaded_blas()
    def of(cls, gradient: Float64, known: Sequence[npt.NDArray[Any]], updates: Sequence[npt.NDArray[Any]]) -> Self:
        """Return the probes: the gradient, and what remains of it without the `known` directions.

        `updates` are the prober's own integers and the groups' sums. If they are long, as wide values can be, the
        probes get shorter first, and only then does the limit rise.
        """
        vectors = np.array([gradient, *known], np.float64)
        first = np.eye(1, len(vectors))
        both = np.vstack([first, without_known(first, vectors @ vectors.T, range(1, len(vectors)))]) @ vectors
        longest = _HEADROOM * max(1.0, *(float(np.linalg.norm(update.astype(np.float64))) for update in updates))
        length = min(max(_USUAL_LIMIT / longest, _SHORTEST), _LONGEST)
        scales = np.linalg.norm(both, axis=1) / length
        integers = np.rint(both / np.where(scales > 0, scales, 1)[:, None]).astype(np.int16)
        limit = min(max(round(longest * length), _USUAL_LIMIT), _HIGHEST_LIMIT)
        return cls(integers, scales.tolist(), [1 + secrets.randbelow(PRIME - 1) for _ in both], limit)

    def hidden(self) -> Elements:
        """Return what the prober shares: each probe times its factor."""
        return times(self.factors, to_field(self.integers))

    def products(self, answered: Elements, holders: Sequence[str], sums: Sums) -> dict[str, Float64]:
        """Return both probes' products with the integers of each member of the groups in `sums`.

        `answered` is the sum of all answers, `[2, holders]`.

        Raises:
            UnscoredError: A product is out of range, or those of a group do not add up to the product with its sum.
        """
        products = times([pow(factor, -1, PRIME) for factor in self.factors], answered)
        membership = np.array([[holder in group for group in sums] for holder in holders])
        expected = matmul(to_field(self.integers), to_field(list(sums.values())).T)
        is_included = membership.any(axis=1)
        if np.abs(signed(products)[:, is_included]).max() > self.limit:
            raise UnscoredError(FALSE)
        if not np.array_equal(matmul(products, to_field(membership)), expected):
            raise UnscoredError(FALSE)
        scaled = signed(products).T * np.array(self.scales)
        return {holder: scaled[place] for place, holder in enumerate(holders) if is_included[place]}


def limited_scores(gains: Float64) -> Float64:
    """Return `helped` and `new`, `[2, members]`, given the two probes' products with the members' updates.

    Nobody can measure an update's length, so a long one is recognised by its score, and both scores are scaled down.
    """
    helped, new = gains / gains.shape[1]
    most = CLIP_MULTIPLE * np.median(np.abs(helped))
    factors = np.divide(most, helped, out=np.ones(len(helped)), where=helped > most)
    return np.asarray(factors * np.array([helped, np.minimum(helped, new)]))
