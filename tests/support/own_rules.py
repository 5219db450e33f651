"""An own rule with memory, which training_oracle.py computes from the whole updates."""

import numpy as np


def damped(r):
    """Weight by the root of the examples, and shorten the step by all squared lengths so far."""
    r.memory["squares"] = r.memory.get("squares", 0) + r.products.trace()
    return np.sqrt(r.examples) / np.sqrt(r.examples).sum() / (1 + r.memory["squares"])
