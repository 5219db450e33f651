"""The default range of an update's values. Ledger commands import this module, so it must not load numpy."""

USUAL_F, USUAL_BOUND = 24, 1 << 30
"""The default fixed-point format of updates: 24 fraction bits and integers up to 2^30, so weight changes up to 64."""

SMALL_MODEL = 100_000
"""By default, all tensors of a model with at most so many weights are wide: they can change by up to 2^20."""

LARGE_MODEL = 1_000_000
"""By default, the masked updates of a model with more weights have 16 bits."""
