"""Sum updates with the factors that a task's own rule has given them. Running statistics get the plain mean."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fabric_fl.aggregation.block_reader import UpdatePass
from fabric_fl.aggregation.errors import AggregationError
from fabric_fl.aggregation.inputs import RoundInputs, UpdateInput
from fabric_fl.aggregation.quantisation import Sums
from fabric_fl.aggregation.weighted_sum import combined
from fl_chaincode.specification import FACTOR_UNIT, MAX_FACTOR_SUM, NO_REPORT


def without_reports(inputs: RoundInputs, updates: Sequence[UpdateInput]) -> dict[str, str]:
    """Return the rejection code of each update that lacks a number which the task's own rule needs."""
    needed = set(() if inputs.is_selected else inputs.rule.get("reports", ()))
    return {update.participant: NO_REPORT for update in updates if not needed <= set(update.reports or ())}


class RunningStatistics:
    """Finds the running statistics, such as BatchNorm's, in the blocks of a pass."""

    def __init__(self, inputs: RoundInputs, reading: UpdatePass) -> None:
        offsets, self._blocks = reading.layout.offsets, reading.blocks
        places = (place for place in inputs.server.get("statistics", ()) if place + 1 < len(offsets))
        self._spans = [(offsets[place], offsets[place + 1]) for place in places]

    def within(self, number: int) -> list[slice]:
        """Return the parts of the block with this number that are running statistics."""
        start, length = self._blocks[number]
        overlapping = ((first, stop) for first, stop in self._spans if first < start + length and stop > start)
        return [slice(max(first - start, 0), stop - start) for first, stop in overlapping]


class FactorSum:
    """The exact sum of a pass's updates, each times its factor, in steps of 1 / `FACTOR_UNIT`.

    An update without a factor counts as zero. The pass then shows that it is invalid, or that the guard leaves it out.

    Raises:
        AggregationError: The inputs have no factors, or too large ones.
    """

    def __init__(self, inputs: RoundInputs, reading: UpdatePass) -> None:
        output = inputs.rule_output
        if output is None or sum(map(abs, output.factors.values())) > MAX_FACTOR_SUM * FACTOR_UNIT:
            message = "the factors of the task's own rule are missing or too large"
            raise AggregationError(message, code="FL-AGGREGATE-RULE")
        self._reading, self._statistics = reading, RunningStatistics(inputs, reading)
        self._factors = [output.factors.get(sender, 0) for (sender,) in reading.rows]

    def total(self, number: int, without: int | None = None) -> Sums:
        """Return the sum over the block with this number. The update at the position `without` counts as zero."""
        factors = list(self._factors)
        examples = [count if factor else 0 for count, factor in zip(self._reading.num_examples, factors, strict=True)]
        if without is not None:
            factors[without] = examples[without] = 0
        q = self._reading.block_values(number)
        total = combined(factors, q)
        shares = [count * FACTOR_UNIT // (sum(examples) or 1) for count in examples]
        for part in self._statistics.within(number):
            mean = combined(shares, q[:, part])
            total = total.astype(np.result_type(total, mean), copy=False)
            total[part] = mean
        return total
