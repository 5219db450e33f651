"""Detect a user's `fit` that has stopped training, as a reused trainer object does once it has reached its epochs."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from fabric_fl.learning.errors import TrainerError


class IdleFitCheck:
    """Counts optimizer steps, to distinguish a `fit` that no longer trains from one that restores its first weights."""

    def __init__(self) -> None:
        self._has_stepped = self._has_ever_stepped = False

    @contextmanager
    def counting_steps(self, before_step: Callable[[Any], None]) -> Iterator[None]:
        """Begin a round, note the steps of all PyTorch optimizers in the block, and pass each to `before_step`."""

        def note(optimizer: Any, *_: Any) -> None:
            self.note_step()
            before_step(optimizer)

        self._has_stepped = False
        hook: Any = nullcontext()
        if "torch" in sys.modules:
            from torch.optim.optimizer import register_optimizer_step_pre_hook

            hook = register_optimizer_step_pre_hook(note)
        with hook:
            yield

    def note_step(self) -> None:
        """Note that an optimizer has taken a step in this round."""
        self._has_stepped = self._has_ever_stepped = True

    def require_work(self, caller: str, number: int, *, has_changed: bool) -> None:
        """Raise TrainerError if `fit` stepped an optimizer before, and now neither steps nor changes a weight.

        Args:
            caller: How the message names the user's `fit`.
            number: Number of the model that is being trained.
            has_changed: Whether `fit` has changed a trained weight in this round.
        """
        if self._has_ever_stepped and not (self._has_stepped or has_changed):
            raise TrainerError(
                f"{caller} has taken no optimizer step and changed no weight in round {number}, although it did before",
                remedy="A trainer object that has reached its last epoch, such as Lightning's `Trainer`, does not "
                "train again. Create it inside `fit`. Nothing was sent.",
            )
