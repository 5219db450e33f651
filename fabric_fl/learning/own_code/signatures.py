"""The types of what users pass to `train` if their own code trains: functions, or a Flower-style client.

A model and its data can be anything, so they are `Any`, and users may annotate them with their own types.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from fabric_fl.learning.own_code.job import Job

Fit = Callable[[Any, Job], object]
"""`fit(model, job)`, which changes the model or returns the trained one."""
Evaluate = Callable[[Any, Any], object]
"""`evaluate(model, data)`, which returns metrics by name, or only the loss."""
Loss = Callable[[Any, Any], object]
"""`loss(model, batch)`; or, for a PyTorch module that the task describes, `loss(outputs, labels)`."""


class Client(Protocol):
    """An object like Flower's `NumPyClient`, or the result of its `to_client()`."""

    def fit(self, *arguments: Any, **keywords: Any) -> object:
        """Train for one round, as in `fit(parameters, config)`."""
