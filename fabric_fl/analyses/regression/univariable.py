"""Each column alone: what a journal calls the crude ratio, found beside the adjusted ones in the same rounds.

For every column of the table there is a regression that has no other column: the levels of its category together, or
the number. The first sums, at which all coefficients are 0, serve all of them. Afterwards each has sums at its own
coefficients until these no longer move. Everybody writes alike where each of them stands.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, fields, replace

import numpy as np

from fabric_fl.analyses.multiround import Reader
from fabric_fl.analyses.regression.design_matrix import Float64
from fabric_fl.analyses.regression.newton import SETTLED, LikelihoodSums, NewtonState, following
from fabric_fl.analyses.stats.sweep import sweep

_NEAR = 1e-2
"""By so many standard errors the last step may move a ratio that is told: a further one would move it by the square."""
_NOT_BEGUN = -1.0


@dataclass(frozen=True)
class Crude:
    """Where the regressions stand.

    Attributes:
        best: The log-likelihood at `good`, of each.
        halved: How often its step was halved.
        moved: By how many standard errors its last whole step moves the coefficients; below 0 before the first one.
        good: Coefficients of the divided columns, of all columns of numbers.
        step: To the next ones.
        inverse: The upper triangles of A⁻¹, one after the other.
    """

    best: Float64
    halved: Float64
    moved: Float64
    good: Float64
    step: Float64
    inverse: Float64

    def numbers(self) -> Float64:
        """Return them as one list of numbers."""
        parts: list[Float64] = [getattr(self, field.name) for field in fields(self)]
        whole: Float64 = np.concatenate(parts)
        return whole

    def read(self, numbers: Float64) -> Crude:
        """Return what such a list describes, with as many columns as these."""
        ends = np.cumsum([len(getattr(self, field.name)) for field in fields(self)])[:-1]
        return Crude(*np.split(numbers, ends))


@dataclass(frozen=True)
class Alone:
    """The regressions that have one column of the table each.

    Attributes:
        blocks: Their columns of numbers, by place.
        columns: How many columns of numbers there are.
        one_step: Whether one step leads to the end, as in linear regressions.
    """

    blocks: Sequence[tuple[int, ...]]
    columns: int
    one_step: bool

    def start(self) -> Crude:
        """Return them before anything was added up."""
        none = np.zeros(len(self.blocks))
        inverse = np.zeros(sum(_triangle(block) for block in self.blocks))
        return Crude(none, none, none + _NOT_BEGUN, np.zeros(self.columns), np.zeros(self.columns), inverse)

    @property
    def count(self) -> int:
        """Return how many totals a round opens for all of them."""
        return sum(_triangle(block) + len(block) + 2 for block in self.blocks)

    def points(self, crude: Crude) -> Iterator[tuple[tuple[int, ...], Float64 | None]]:
        """Yield the columns of each with the coefficients at which it adds up; None once these no longer move."""
        for index, block in enumerate(self.blocks):
            places = list(block)
            is_over = 0 <= crude.moved[index] <= SETTLED
            point = crude.good[places] + crude.step[places] * float(0.5 ** crude.halved[index])
            yield block, None if is_over else point

    def first(self, opened: LikelihoodSums) -> list[LikelihoodSums]:
        """Return the sums of each where no column has a coefficient yet: parts of those of all columns."""
        return [
            replace(opened, matrix=opened.matrix[np.ix_(block, block)], slope=opened.slope[list(block)])
            for block in self.blocks
        ]

    def opened(self, numbers: Float64) -> list[LikelihoodSums]:
        """Return the sums that a round has opened for each."""
        reader, made = Reader(numbers), []
        for block in self.blocks:
            matrix = np.zeros((len(block), len(block)))
            matrix[np.triu_indices(len(block))] = reader.take(_triangle(block))
            slope = reader.take(len(block))
            likelihood, failed = reader.take(2).tolist()
            made.append(LikelihoodSums(matrix + np.triu(matrix, 1).T, slope, likelihood, round(failed)))
        return made

    def following(self, crude: Crude, course: NewtonState, opened: Sequence[LikelihoodSums]) -> Crude:
        """Return where they stand after a round with these sums, of divided columns."""
        after = Crude(*(getattr(crude, field.name).copy() for field in fields(crude)))
        start = 0
        for index, (block, made) in enumerate(zip(self.blocks, opened, strict=True)):
            places, end = list(block), start + _triangle(block)
            if not 0 <= crude.moved[index] <= SETTLED:
                own = replace(
                    course,
                    matrices=0.0,
                    best=float(crude.best[index]) if crude.moved[index] >= 0 else -np.inf,
                    halved=float(crude.halved[index]),
                    good=crude.good[places],
                    step=crude.step[places],
                    held=course.held[places],
                    deviation=course.deviation[places],
                )
                sums = made.drawn(own, 0.0, 0)
                then = following(own, sums, one_step=self.one_step)
                after.halved[index] = then.halved
                after.good[places], after.step[places] = then.good, then.step
                if not then.halved:
                    after.best[index], after.moved[index] = then.best, then.moved
                    inverse, _, _, _ = sweep(sums.matrix, sums.slope, 0.0)
                    after.inverse[start:end] = inverse[np.triu_indices(len(block))]
            start = end
        return after

    def found(self, crude: Crude) -> Iterator[tuple[tuple[int, ...], Float64, Float64] | None]:
        """Yield for each its columns, their coefficients and A⁻¹; None where it has not settled."""
        start = 0
        for index, block in enumerate(self.blocks):
            places, end = list(block), start + _triangle(block)
            inverse = np.zeros((len(block), len(block)))
            inverse[np.triu_indices(len(block))] = crude.inverse[start:end]
            start = end
            is_near = 0 <= crude.moved[index] <= (np.inf if self.one_step else _NEAR)
            settled = is_near and not crude.halved[index]
            beta = crude.good[places] + crude.step[places]
            yield (block, beta, inverse + np.triu(inverse, 1).T) if settled else None


def _triangle(block: tuple[int, ...]) -> int:
    return len(block) * (len(block) + 1) // 2
