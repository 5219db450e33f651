"""Schedule which totals an analysis collects in which round, as later totals depend on the sums of earlier ones.

Every later model repeats the totals of earlier stages in its shared state (`multiround.py`). So the newest model holds
all of them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses import encoding
from fabric_fl.analyses.multiround import BITS
from fabric_fl.analyses.regression.design_matrix import Float64

Known = Mapping[str, Float64]
"""The combined totals of the finished stages, by name."""


class Stages:
    """The schedule of the named arrays that an analysis sums over organisations in successive rounds.

    A stage is the set of arrays that one round sums. It may depend on the sums of earlier stages.

    Args:
        stages: For each stage, the length of each array by name. An empty stage takes no round.
        later: Further stages, which have to wait until a regression's coefficients are final.
    """

    def __init__(self, *stages: Mapping[str, int], later: Sequence[Mapping[str, int]] = ()) -> None:
        self.stages, self._later = [stage for stage in (*stages, *later) if stage], later
        sizes = [sum(stage.values()) for stage in self.stages]
        self.max_totals = max(sizes, default=0)
        """How many totals a round adds at most."""
        self.length = 2 + sum(sizes) if sizes else 0
        """The length of the shared state: the count of finished stages, whether this round adds one, and the totals."""

    def known(self, shared_state: Float64, combined: encoding.Integers) -> Known:
        """Decode, by name, all the sums over organisations that a committed model has collected so far.

        Args:
            shared_state: The part of the model that repeats the sums of earlier stages, `length` numbers.
            combined: The fixed-point sums of the model's own round, `max_totals` numbers.
        """
        if not self.stages:
            return {}
        finished = self.stages[: int(shared_state[0])]
        known = _split_by_sizes(shared_state[2:], {name: size for stage in finished for name, size in stage.items()})
        if shared_state[1]:
            known |= _split_by_sizes(encoding.from_steps(combined, BITS), self.stages[len(finished)])
        return known

    def due(self, known: Known) -> Mapping[str, int]:
        """Return the name and length of each array that the next round must sum; {} if all have been collected.

        `known` holds the arrays that earlier rounds have summed, by name.
        """
        return next((stage for stage in self.stages if not stage.keys() <= known.keys()), {})

    def needs_fit(self, known: Known) -> bool:
        """Return whether the next sums to be collected need the regression's final coefficients.

        `known` holds the sums that earlier rounds have collected, by name.
        """
        return self.due(known) in self._later

    def shared_state(self, known: Known, *, is_adding: bool) -> Float64:
        """Return the vector that carries the sums of earlier rounds, `known`, into the next round's model.

        Its first entry is the number of finished stages, where a stage is a set of arrays that one round sums. The
        second is `is_adding`, which says whether the next round sums another stage. The finished stages' sums follow.
        """
        if not self.stages:
            return np.zeros(0)
        finished = [stage for stage in self.stages if stage.keys() <= known.keys()]
        numbers = np.concatenate([[len(finished), is_adding], *(known[name] for stage in finished for name in stage)])
        return np.pad(numbers, (0, self.length - len(numbers)))

    def own(self, known: Known, totals: Mapping[str, npt.ArrayLike]) -> encoding.Integers:
        """Encode an organisation's totals (sums over its records) for the next stage as fixed-point integers.

        Args:
            known: The combined totals of the finished stages, by name.
            totals: The organisation's totals, by name. A total that is absent or shorter than its declared size is
                padded with zeros.
        """
        numbers = [np.zeros(0)]
        for name, size in self.due(known).items():
            given = np.asarray(totals.get(name, ()), np.float64).reshape(-1)
            numbers.append(np.pad(given, (0, size - len(given))))
        return encoding.steps(np.concatenate(numbers), BITS)


def triangle(matrix: Float64) -> Float64:
    """Return the upper triangle of a symmetric matrix, by rows."""
    return matrix[np.triu_indices(len(matrix))]


def triangle_size(rows: int) -> int:
    """Return how many numbers the upper triangle of a matrix has."""
    return rows * (rows + 1) // 2


def symmetric(numbers: Float64, rows: int) -> Float64:
    """Rebuild a symmetric matrix from its upper triangle, which is stored by rows at the start of `numbers`."""
    matrix = np.zeros((rows, rows))
    matrix[np.triu_indices(rows)] = numbers[: triangle_size(rows)]
    return matrix + np.triu(matrix, 1).T


def _split_by_sizes(numbers: Float64, sizes: Mapping[str, int]) -> dict[str, Float64]:
    return dict(zip(sizes, np.split(numbers, np.cumsum([*sizes.values()], dtype=np.int64)), strict=False))
