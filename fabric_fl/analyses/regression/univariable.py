"""Univariable regressions for crude (unadjusted) estimates, fitted in the same rounds as the adjusted model.

Each table column has a regression without other columns, on its number or on all levels of its category. The first
sums, at which all coefficients are 0, serve all these regressions. Afterwards each has sums at its own coefficients
until it converges. Their state is part of the shared state that every organisation writes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, fields, replace

import numpy as np

from fabric_fl.analyses.multiround import Reader
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.regression.newton import SETTLED, LikelihoodSums, NewtonState, following
from fabric_fl.analyses.stats.sweep import sweep

_REPORTING_TOLERANCE = 1e-2
"""The largest last step, in standard errors, of a reported estimate. A further step would be about its square."""
_NOT_BEGUN = -1.0


@dataclass(frozen=True)
class Crude:
    """The state of Newton's method in all univariable regressions.

    Attributes:
        best: Per regression, the log-likelihood at `good`.
        halved: Per regression, the number of times that its step was halved.
        moved: Per regression, the length of its last full step in standard errors; negative before the first.
        good: Last accepted coefficient of each predictor, on the standardised scale.
        step: Newton step from `good`, before halving.
        inverse: The upper triangles of A⁻¹, one after the other.
    """

    best: Float64
    halved: Float64
    moved: Float64
    good: Float64
    step: Float64
    inverse: Float64

    def numbers(self) -> Float64:
        """Return the state as a flat vector."""
        parts: list[Float64] = [getattr(self, field.name) for field in fields(self)]
        vector: Float64 = np.concatenate(parts)
        return vector

    def read(self, numbers: Float64) -> Crude:
        """Return a state of the same shape as this one, read from a flat vector."""
        ends = np.cumsum([len(getattr(self, field.name)) for field in fields(self)])[:-1]
        return Crude(*np.split(numbers, ends))


@dataclass(frozen=True)
class Alone:
    """The univariable regressions of an analysis, one for each table column.

    Attributes:
        blocks: Indices of each regression's predictors.
        columns: Total number of predictors.
        one_step: Whether one step reaches the optimum, as in a linear regression.
    """

    blocks: Sequence[tuple[int, ...]]
    columns: int
    one_step: bool

    def start(self) -> Crude:
        """Return the state before the first iteration."""
        zeros = np.zeros(len(self.blocks))
        inverse = np.zeros(sum(_triangle_size(block) for block in self.blocks))
        return Crude(zeros, zeros, zeros + _NOT_BEGUN, np.zeros(self.columns), np.zeros(self.columns), inverse)

    @property
    def count(self) -> int:
        """Return the number of totals that all univariable regressions add to a round."""
        return sum(_triangle_size(block) + len(block) + 2 for block in self.blocks)

    def points(self, crude: Crude) -> Iterator[tuple[tuple[int, ...], Float64 | None]]:
        """Yield each regression's predictors, and the coefficients for its next sums; None once it has converged."""
        for index, block in enumerate(self.blocks):
            indices = list(block)
            has_converged = 0 <= crude.moved[index] <= SETTLED
            point = crude.good[indices] + crude.step[indices] * float(0.5 ** crude.halved[index])
            yield block, None if has_converged else point

    def first(self, opened: LikelihoodSums) -> list[LikelihoodSums]:
        """Return each regression's sums at coefficients of 0, which are parts of the full model's first sums."""
        return [
            replace(opened, matrix=opened.matrix[np.ix_(block, block)], slope=opened.slope[list(block)])
            for block in self.blocks
        ]

    def opened(self, numbers: Float64) -> list[LikelihoodSums]:
        """Decode each regression's likelihood sums from a round's combined totals."""
        reader, sums = Reader(numbers), []
        for block in self.blocks:
            matrix = np.zeros((len(block), len(block)))
            matrix[np.triu_indices(len(block))] = reader.take(_triangle_size(block))
            score = reader.take(len(block))
            likelihood, failed = reader.take(2).tolist()
            sums.append(LikelihoodSums(matrix + np.triu(matrix, 1).T, score, likelihood, round(failed)))
        return sums

    def following(self, crude: Crude, course: NewtonState, opened: Sequence[LikelihoodSums]) -> Crude:
        """Return the state after a round with these sums, which are on the standardised scale."""
        after = Crude(*(getattr(crude, field.name).copy() for field in fields(crude)))
        start = 0
        for index, (block, block_sums) in enumerate(zip(self.blocks, opened, strict=True)):
            indices, end = list(block), start + _triangle_size(block)
            if not 0 <= crude.moved[index] <= SETTLED:
                own = replace(
                    course,
                    matrices=0.0,
                    best=float(crude.best[index]) if crude.moved[index] >= 0 else -np.inf,
                    halved=float(crude.halved[index]),
                    good=crude.good[indices],
                    step=crude.step[indices],
                    held=course.held[indices],
                    deviation=course.deviation[indices],
                )
                sums = block_sums.drawn(own, 0.0, 0)
                next_state = following(own, sums, one_step=self.one_step)
                after.halved[index] = next_state.halved
                after.good[indices], after.step[indices] = next_state.good, next_state.step
                if not next_state.halved:
                    after.best[index], after.moved[index] = next_state.best, next_state.moved
                    inverse, _, _, _ = sweep(sums.matrix, sums.slope, 0.0)
                    after.inverse[start:end] = inverse[np.triu_indices(len(block))]
            start = end
        return after

    def found(self, crude: Crude) -> Iterator[tuple[tuple[int, ...], Float64, Float64] | None]:
        """Yield each regression's predictors, coefficients and A⁻¹; None for one that has not converged."""
        start = 0
        for index, block in enumerate(self.blocks):
            indices, end = list(block), start + _triangle_size(block)
            inverse = np.zeros((len(block), len(block)))
            inverse[np.triu_indices(len(block))] = crude.inverse[start:end]
            start = end
            is_near = 0 <= crude.moved[index] <= (np.inf if self.one_step else _REPORTING_TOLERANCE)
            settled = is_near and not crude.halved[index]
            beta = crude.good[indices] + crude.step[indices]
            yield (block, beta, inverse + np.triu(inverse, 1).T) if settled else None


def _triangle_size(block: tuple[int, ...]) -> int:
    return len(block) * (len(block) + 1) // 2
