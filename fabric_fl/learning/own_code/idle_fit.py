"""Detect a user's `fit` that has stopped training, as a reused trainer object does once it has reached its epochs.

A loss scaler or a warm-up can also skip all steps of a short round, and means to. Such a round only gets a warning.
"""

from __future__ import annotations

import gc
import logging
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from fabric_fl.learning.errors import TrainerError
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

OptimizerSettings = tuple[float | None, float | None]
"""An optimizer's learning rate and loss scale, or None for one that it lacks."""


class IdleFitCheck:
    """Counts optimizer steps, to distinguish a `fit` that no longer trains from one that restores its first weights."""

    def __init__(self) -> None:
        self._has_stepped = self._has_ever_stepped = False
        self._has_rate = self._has_scale_fallen = False  # Both concern the present round.
        self._scales: dict[int, float] = {}  # of PyTorch's loss scalers at the last look, by their `id`

    @contextmanager
    def counting_steps(self, before_step: Callable[[Any], None]) -> Iterator[None]:
        """Begin a round, note the steps of all PyTorch optimizers in the block, and pass each to `before_step`."""

        def note(optimizer: Any, *_: Any) -> None:
            self.note_step()
            self._has_rate = self._has_rate or any(group.get("lr") != 0 for group in optimizer.param_groups)
            before_step(optimizer)

        self._has_stepped = self._has_rate = self._has_scale_fallen = False
        hook: Any = nullcontext()
        if "torch" in sys.modules:
            from torch.optim.optimizer import register_optimizer_step_pre_hook

            hook = register_optimizer_step_pre_hook(note)
        with hook:
            yield

    def note_step(self) -> None:
        """Note that an optimizer has taken a step in this round."""
        self._has_stepped = self._has_ever_stepped = True

    def note_settings(self, before: OptimizerSettings, after: OptimizerSettings) -> None:
        """Note the settings of a model's own optimizer, as Keras has one, before and after `fit`."""
        self._has_rate = self._has_rate or 0 not in (before[0], after[0])
        self._has_scale_fallen = (after[1] or 0) < (before[1] or 0)

    def explain(self, caller: str, number: int) -> bool:
        """Warn if a loss scaler or a warm-up is why `fit` has changed no weight; return whether one is."""
        if self._has_scale_fallen or self._has_gradient_scaler_skipped():
            cause = "its loss scaler has skipped every step, as it does until it has found a scale"
            remedy = "check that the loss is finite, and that the scaler is not created anew in each round"
        elif self._has_stepped and not self._has_rate:
            cause = "its learning rate was 0, as at the start of a warm-up"
            remedy = "check that the schedule does not begin anew in each round"
        else:
            return False
        text = "%s has changed no weight in round %d, because %s. If this recurs, %s."
        warn(logger, "FL-WARN-NOT-TRAINED", text, caller, number, cause, remedy)
        return True

    def _has_gradient_scaler_skipped(self) -> bool:
        """Return whether a `GradScaler` of PyTorch has skipped its last step, and that since the last look.

        No optimizer shows this, but only the scaler itself. The search is slow, but rarely needed.
        """
        kind = getattr(getattr(sys.modules.get("torch"), "amp", None), "GradScaler", None)
        scalers = [each for each in gc.get_objects() if issubclass(type(each), kind)] if kind else []
        states = {id(scaler): (scaler.state_dict(), scaler._init_scale) for scaler in scalers if scaler.is_enabled()}
        earlier, self._scales = self._scales, {key: state["scale"] for key, (state, _) in states.items()}
        return any(
            state["_growth_tracker"] == 0 and state["scale"] != earlier.get(key, first)
            for key, (state, first) in states.items()
        )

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
