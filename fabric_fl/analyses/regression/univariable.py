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
from fabric_fl.analyses.regression.newton import TOLERANCE, LikelihoodSums, NewtonState, next_state
from fabric_fl.analyses.stats.sweep import sweep

_REPORTING_TOLERANCE = 1e-2
"""The largest last step, in standard errors, of a reported estimate. A further step would be about its square."""
_NOT_BEGUN = -1.0


@dataclass(frozen=True)
class UnivariableState:
    """The state of Newton's method in all univariable regressions.

    Attributes:
        log_likelihood: Per regression, the log-likelihood at `beta`.
        halvings: Per regression, the number of times that its step was halved.
        step_length: Per regression, the length of its last full step in standard errors; negative before the first.
        beta: Last accepted coefficient of each predictor, on the standardised scale.
        step: Newton step from `beta`, before halving.
        inverse: The upper triangles of A⁻¹, one after the other.
    """

    log_likelihood: Float64
    halvings: Float64
    step_length: Float64
    beta: Float64
    step: Float64
    inverse: Float64

    def numbers(self) -> Float64:
        """Serialise the progress of all univariable regressions as one flat vector; `read` is the inverse."""
        parts: list[Float64] = [getattr(self, field.name) for field in fields(self)]
        vector: Float64 = np.concatenate(parts)
        return vector

    def read(self, numbers: Float64) -> UnivariableState:
        """Return a new state parsed from a vector that `numbers()` made, with the same array lengths as this one."""
        ends = np.cumsum([len(getattr(self, field.name)) for field in fields(self)])[:-1]
        return UnivariableState(*np.split(numbers, ends))


@dataclass(frozen=True)
class UnivariableModels:
    """The univariable regressions of an analysis, one for each table column.

    Attributes:
        blocks: Indices of each regression's predictors.
        columns: Total number of predictors.
        one_step: Whether one step reaches the optimum, as in a linear regression.
    """

    blocks: Sequence[tuple[int, ...]]
    columns: int
    one_step: bool

    def start(self) -> UnivariableState:
        """Return the state of the univariable regressions before their first Newton iteration."""
        zeros = np.zeros(len(self.blocks))
        inverse = np.zeros(sum(_triangle_size(block) for block in self.blocks))
        return UnivariableState(
            zeros, zeros, zeros + _NOT_BEGUN, np.zeros(self.columns), np.zeros(self.columns), inverse
        )

    @property
    def count(self) -> int:
        """Return the number of totals that all univariable regressions add to a round."""
        return sum(_triangle_size(block) + len(block) + 2 for block in self.blocks)

    def points(self, crude: UnivariableState) -> Iterator[tuple[tuple[int, ...], Float64 | None]]:
        """Yield each univariable regression's predictor indices, and the coefficients at which to compute its sums.

        The coefficients are None for a regression that has converged. `crude` holds the progress of all these fits.
        """
        for index, block in enumerate(self.blocks):
            indices = list(block)
            has_converged = 0 <= crude.step_length[index] <= TOLERANCE
            point = crude.beta[indices] + crude.step[indices] * float(0.5 ** crude.halvings[index])
            yield block, None if has_converged else point

    def first_sums(self, combined: LikelihoodSums) -> list[LikelihoodSums]:
        """Return each univariable regression's information matrix and score for its first Newton step.

        All coefficients are 0 at that point, so the results are submatrices and subvectors of `combined`, which holds
        the information matrix and score of the regression with all predictors.
        """
        return [
            replace(combined, matrix=combined.matrix[np.ix_(block, block)], score=combined.score[list(block)])
            for block in self.blocks
        ]

    def decode(self, numbers: Float64) -> list[LikelihoodSums]:
        """Decode each regression's likelihood sums from a round's combined totals."""
        reader, sums = Reader(numbers), []
        for block in self.blocks:
            matrix = np.zeros((len(block), len(block)))
            matrix[np.triu_indices(len(block))] = reader.take(_triangle_size(block))
            score = reader.take(len(block))
            likelihood, failed = reader.take(2).tolist()
            sums.append(LikelihoodSums(matrix + np.triu(matrix, 1).T, score, likelihood, round(failed)))
        return sums

    def advance(
        self, crude: UnivariableState, state: NewtonState, combined: Sequence[LikelihoodSums]
    ) -> UnivariableState:
        """Take one Newton step in each unconverged univariable regression, and return the new state.

        The combined sums are on the standardised scale.
        """
        after = UnivariableState(*(getattr(crude, field.name).copy() for field in fields(crude)))
        start = 0
        for index, (block, block_sums) in enumerate(zip(self.blocks, combined, strict=True)):
            indices, end = list(block), start + _triangle_size(block)
            if not 0 <= crude.step_length[index] <= TOLERANCE:
                own = replace(
                    state,
                    matrices=0.0,
                    log_likelihood=float(crude.log_likelihood[index]) if crude.step_length[index] >= 0 else -np.inf,
                    halvings=float(crude.halvings[index]),
                    beta=crude.beta[indices],
                    step=crude.step[indices],
                    has_prior=state.has_prior[indices],
                    deviation=state.deviation[indices],
                )
                sums = block_sums.penalised(own, 0.0, 0)
                advanced = next_state(own, sums, one_step=self.one_step)
                after.halvings[index] = advanced.halvings
                after.beta[indices], after.step[indices] = advanced.beta, advanced.step
                if not advanced.halvings:
                    after.log_likelihood[index], after.step_length[index] = (
                        advanced.log_likelihood,
                        advanced.step_length,
                    )
                    inverse, _, _, _ = sweep(sums.matrix, sums.score, 0.0)
                    after.inverse[start:end] = inverse[np.triu_indices(len(block))]
            start = end
        return after

    def estimates(self, crude: UnivariableState) -> Iterator[tuple[tuple[int, ...], Float64, Float64] | None]:
        """Yield each univariable regression's predictor indices, coefficients and inverse information matrix.

        A regression that has not converged yields None.
        """
        start = 0
        for index, block in enumerate(self.blocks):
            indices, end = list(block), start + _triangle_size(block)
            inverse = np.zeros((len(block), len(block)))
            inverse[np.triu_indices(len(block))] = crude.inverse[start:end]
            start = end
            is_near = 0 <= crude.step_length[index] <= (np.inf if self.one_step else _REPORTING_TOLERANCE)
            settled = is_near and not crude.halvings[index]
            beta = crude.beta[indices] + crude.step[indices]
            yield (block, beta, inverse + np.triu(inverse, 1).T) if settled else None


def _triangle_size(block: tuple[int, ...]) -> int:
    return len(block) * (len(block) + 1) // 2
