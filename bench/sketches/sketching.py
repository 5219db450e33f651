"""Compute a vector's count sketch: a random projection to k sums of its elements, with random signs.

The matrix R has one entry of +1 or -1 for each weight. Weight t takes the t-th little-endian uint16 of the seed's
AES-256-CTR keystream, modulo 2k, as c. It is added to sum c if c < k, and else subtracted from sum c - k. R is linear,
so the sketch of a masked update, less the sketches of its masks, is the sketch of the update itself.

References:
    Charikar, Chen and Farach-Colton 2002, Finding Frequent Items in Data Streams: the count sketch.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CTR
from scipy import sparse

from bench.pay.simulation import BOUND, F
from bench.sketches.training import Run
from fabric_fl.aggregation import Tensors
from fabric_fl.aggregation.masking.weighting import UpdateWeighting

K = 64


class Sketched(NamedTuple):
    """A round's random projection matrix, and the projection (sketch) of each member's update, `[members, k]`."""

    matrix: sparse.csc_matrix
    sketches: np.ndarray


def projection(seed: bytes, size: int) -> sparse.csc_matrix:
    """Return the sparse count-sketch matrix of +1 and -1, `int8[k, size]`, that a seed of 32 bytes determines."""
    stream = Cipher(AES(seed), CTR(bytes(16))).encryptor().update(bytes(2 * size))
    cells = np.frombuffer(stream, "<u2") % (2 * K)
    return sparse.csc_matrix((np.where(cells < K, 1, -1).astype(np.int8), cells % K, np.arange(size + 1)), (K, size))


def sketch(run: Run, seed: int) -> list[Sketched]:
    """Return each round's random projection matrix and the projections (sketches) of the members' updates.

    The updates are first quantised as for masking. No masks are added, because they would cancel exactly.
    """
    random = np.random.default_rng([seed, K])
    weightings = [UpdateWeighting(size, sum(run.sizes), F, BOUND, {"rule": "none"}) for size in run.sizes]
    units = np.array([[2.0 ** (weighting.shift - F) / weighting.num_examples] for weighting in weightings])
    rounds = []
    for updates in run.updates:
        matrix = projection(random.bytes(32), updates.shape[1])
        tensors = (Tensors.in_order([("weights", update)]) for update in updates)
        weighted = (weighting.weigh(update).flat() for weighting, update in zip(weightings, tensors, strict=True))
        rounds.append(Sketched(matrix, np.array([matrix @ integers for integers in weighted]) * units))
    return rounds
