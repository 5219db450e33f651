"""Estimate the bytes of a task's updates before any exists.

Ledger commands import this module and must not load numpy, so modules that need numpy are imported on use.
"""

from __future__ import annotations


def update_bytes(model_size: int, bits: int | None) -> int:
    """Return about how many bytes an update has, given the float32 model's bytes and the bits per value (None: 32)."""
    if bits == 8:
        from fabric_fl.aggregation.codec import PACKED

        return model_size * (PACKED + 1) // (4 * PACKED)  # one byte per value, and a scale for each `PACKED` values
    return model_size * (bits or 32) // 32


def packed_update_bytes(model_size: int, bits: int | None, *, is_masked: bool) -> int:
    """Return about how many bytes of an update travel from fabric-fl's own store, which packs plain ones to half.

    Masked updates do not shrink, and those with 8 bits only a little.
    """
    return update_bytes(model_size, bits) // (2 if bits is None and not is_masked else 1)


def round_bytes(model_size: int, bits: int | None, updates: int, step: str) -> int:
    """Return about how many bytes a round leaves in a validator's store: updates, model and the server step's state."""
    from fabric_fl.aggregation.server_optimizers import STEPS

    slots = len(STEPS[step].slots) if step in STEPS else 1  # The contract rejects an unknown step.
    return updates * update_bytes(model_size, bits) + (1 + 2 * slots) * model_size  # Each slot is a float64 array.
