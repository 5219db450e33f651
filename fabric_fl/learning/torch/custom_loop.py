"""An organisation's own training loop, and what it remembers from one round to the next."""

from __future__ import annotations

import copy
import gc
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.torch.runtime import pytorch

logger = logging.getLogger(__name__)


@dataclass(frozen=True)
class Job:
    """What the task fixes for a custom training loop.

    Attributes:
        learning_rate: This round's, if the task lets it decay.
        optimizer: By its name in the task, such as sgd.
        seed: From which the same call draws the same numbers.
        device: On which the module is.
        settings: The optimizer's other settings by their names in the task, such as `momentum`.
        round: Number of the model that is being trained, from 1. A schedule that follows from it survives a restart.
        penalty: Returns the term that FedProx or SCAFFOLD adds to each step's loss; 0 if the task has neither.
    """

    epochs: int
    learning_rate: float
    batch_size: int
    optimizer: str
    seed: int
    device: Any
    settings: Mapping[str, float] = field(default_factory=dict)
    round: int = 1
    penalty: Callable[[], Any] = lambda: 0.0


class OwnLoop:
    """Call `fit(net, job)`.

    Many scripts create their optimizer and schedule outside of it, so these remember earlier rounds. When training
    begins again, as it does for a comparison, they are put back to where they began.
    """

    def __init__(self, fit: Callable[[Any, Job], object]) -> None:
        self._fit = fit
        self._first_round: int | None = None
        self._at_start: list[tuple[Any, dict[str, Any]]] = []  # optimizers and schedules of the first call
        self._is_checked = False

    def __call__(self, net: Any, job: Job) -> None:
        """Train a module in place.

        Raises:
            TrainerError: `fit` has returned a module with other weights than the task's.
        """
        is_first = self._first_round is None
        if self._first_round is None:
            self._first_round = job.round
        elif job.round <= self._first_round:
            for part, state in self._at_start:
                part.load_state_dict(copy.deepcopy(state))
        stepped: list[Any] = []

        def note(optimizer: Any, *_: Any) -> None:
            if not any(optimizer is known for known in stepped):
                stepped.append(optimizer)
                if is_first:
                    self._at_start += [(part, copy.deepcopy(part.state_dict())) for part in _with_schedules(optimizer)]

        from torch.optim.optimizer import register_optimizer_step_pre_hook

        with register_optimizer_step_pre_hook(note):
            returned = self._fit(net, job)
        if not is_first and not self._is_checked:
            self._keep_only(stepped)
        if isinstance(returned, pytorch().nn.Module) and returned is not net:
            _take_weights(net, returned)

    def _keep_only(self, stepped: list[Any]) -> None:
        """Forget what `fit` creates anew in each call, and warn of a schedule that it does not."""
        self._is_checked = True
        self._at_start = [
            (part, state)
            for part, state in self._at_start
            if any(getattr(part, "optimizer", part) is optimizer for optimizer in stepped)
        ]
        if any(hasattr(part, "optimizer") for part, _ in self._at_start):
            logger.warning(
                "`fit` keeps its learning rate schedule between rounds, so a restart would begin it again. Create the "
                "optimizer inside `fit`, with a rate that follows from `job.round` or `job.learning_rate`"
            )


def _with_schedules(optimizer: Any) -> list[Any]:
    """Return an optimizer and its schedules. It holds no reference to them, so they are searched for."""
    if "initial_lr" not in optimizer.param_groups[0]:
        return [optimizer]
    kind = pytorch().optim.lr_scheduler.LRScheduler
    schedules = [thing for thing in gc.get_objects() if issubclass(type(thing), kind)]
    return [optimizer, *(schedule for schedule in schedules if getattr(schedule, "optimizer", None) is optimizer)]


def _take_weights(net: Any, returned: Any) -> None:
    """Copy the weights of the module that `fit` has returned, such as a copy of its best epoch."""
    own = {part.data_ptr() for part in net.parameters()}
    if any(part.data_ptr() in own for part in returned.parameters()):  # It is a wrapper, such as DataParallel.
        return
    try:
        net.load_state_dict(returned.state_dict())
    except RuntimeError as error:
        raise TrainerError(
            f"`fit` has returned a {type(returned).__name__} with other weights than the task's module",
            remedy="Return the module that `fit` is given, a trained copy of it, or nothing.",
        ) from error
