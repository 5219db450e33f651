"""An organisation's own training loop, and what it remembers from one round to the next."""

from __future__ import annotations

import copy
import gc
import logging
from collections.abc import Callable, Sequence
from typing import Any

from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.torch.runtime import pytorch
from fabric_fl.learning.trainer import TrainingTask

logger = logging.getLogger(__name__)


class Penalty:
    """The term whose gradient is FedProx's pull towards the present weights, or SCAFFOLD's correction.

    Args:
        task: The task in this round.
        parts: The tensors that are sent, in the task's order.
    """

    def __init__(self, task: TrainingTask, parts: Sequence[Any]) -> None:
        parts = [] if task.algorithm is None else parts
        corrections = [0.0] * len(parts) if task.correction is None else task.correction.arrays()
        self._terms = [
            (part, part.detach().clone(), part.new_tensor(correction))
            for part, correction in zip(parts, corrections, strict=True)
            if part.requires_grad
        ]
        self._algorithm, self._mu = task.algorithm, task.mu
        self._is_used = False

    def __call__(self) -> Any:
        """Return the term for the weights as they are now."""
        self._is_used = True
        return sum(
            ((now - first) * (self._mu / 2 * (now - first) - correction)).sum()
            for now, first, correction in self._terms
        )

    def require_used(self) -> None:
        """Reject a `fit` that has ignored the task's algorithm.

        Raises:
            TrainerError: It has.
        """
        if self._algorithm is not None and not self._is_used:
            raise TrainerError(
                f"the task trains with {self._algorithm}, but `fit` has not called `job.penalty()`",
                remedy="Add `job.penalty()` to the loss of each step. Nothing was sent.",
            )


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
