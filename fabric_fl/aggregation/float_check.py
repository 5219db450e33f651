"""Check that this thread does not flush subnormal numbers to zero, which would make validators' models differ.

Importing TensorFlow (or a library built with -ffast-math) can set the processor to flush subnormal numbers to zero. The
sum would still be right, the next model would not be: validators would disagree in the last bits of a few tiny weights.
"""

from __future__ import annotations

import numpy as np

from fabric_fl.aggregation.errors import AggregationError

_LENGTH = 64  # long enough to reach numpy's vectorised loops, which use different instructions


def require_subnormals() -> None:
    """Check that this thread does not flush subnormal results or operands to zero.

    Raises:
        AggregationError: Subnormal numbers are flushed to zero.
    """
    smallest, half_smallest_normal = _float64_array_from_bits(1), _float64_array_from_bits(1 << 51)
    smallest_normal, one_and_a_half = _float64_array_from_bits(1 << 52), _float64_array_from_bits(3 << 51)
    exact = (
        (smallest_normal * 0.5, half_smallest_normal),
        (one_and_a_half - smallest_normal, half_smallest_normal),
        (smallest / 1.0, smallest),
        (np.sqrt(smallest), np.ldexp(1.0, np.full(_LENGTH, -537))),
        (np.ldexp(1.0, np.full(_LENGTH, -149)).astype(np.float32), np.full(_LENGTH, 1, np.uint32).view(np.float32)),
    )
    # Compare bytes: with flush-to-zero flags set, a numeric comparison treats a subnormal as equal to zero.
    if any(computed.tobytes() != expected.tobytes() for computed, expected in exact):
        raise AggregationError(
            "this process flushes subnormal numbers to zero, so its models would differ from the others'",
            code="FL-AGGREGATE-FLUSH-TO-ZERO",
            remedy="Aggregate in AggregationWorker, a separate process, or before TensorFlow is imported.",
        )


def _float64_array_from_bits(bits: int) -> np.ndarray[tuple[int], np.dtype[np.float64]]:
    return np.full(_LENGTH, bits, np.uint64).view(np.float64)
