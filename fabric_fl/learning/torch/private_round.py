"""`job.private`: DP-SGD in a user's own PyTorch loop.

The user's `fit` calls `optimizer, batches = job.private(net, optimizer, job.data)`, and trains with the results. Opacus
computes each record's gradient. The clipping, the batches and the noise are those of `privacy/dp_sgd.py`, which draws
from the operating system. The user's optimizer sees only noisy gradients, so any optimizer may be used.

The checks catch mistakes. They cannot see every way to mix the records of a batch, decisions that follow from the
training loss, or other data in a batch's place. `fabric_fl.testing.check_private_loop` sees more, with a subclass of
`PrivateRound`.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from types import MethodType, TracebackType
from typing import Any, Self

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.own_code.containers import Containers
from fabric_fl.learning.privacy.dp_sgd import DPSGD
from fabric_fl.learning.torch.model import unwrapped
from fabric_fl.learning.torch.private_checks import (
    loop_error,
    note_private_state,
    require_private_state,
)
from fabric_fl.learning.torch.record_gradients import RecordGradients
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.learning.torch.sampling import sampled_examples
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

GRADIENT_BYTES = 1 << 28
"""If the records' gradients of one step need more memory than this, the step is divided into several batches."""


class PrivateRound:
    """One round's `job.private`, and a context manager that checks what the user's `fit` has done with it.

    Args:
        task: The task's training settings, with `privacy`.
        records: The organisation's number of training examples.
        net: The module that `fit` is given, without wrappers.
        sent: Names of the module's tensors that updates contain.
        containers: Counts and selects the examples that `job.private` is given.

    Raises:
        TrainerError: `fit` has not taken all noisy steps, or has changed these tensors in another way.
    """

    def __init__(self, task: TrainingTask, records: int, net: Any, sent: Sequence[str], containers: Containers) -> None:
        assert task.privacy is not None
        self._sgd, self._records = DPSGD.of(task.privacy), records
        self._steps = task.epochs * task.privacy.batches
        self._net, self._sent, self._containers = net, sent, containers
        self._expected = self._copy_of_weights()  # as the last noisy step has left them
        self._gradients = RecordGradients(net, self._sgd)
        self._sums: list[Any] = []  # of the step's clipped gradients so far, for each weight
        self._resources = ExitStack()
        self._optimizer: Any = None
        self._rows: Array | None = None  # of the batch that awaits its step
        self._ends_step = self._is_stepping = False
        self._taken = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._resources.close()
        if error is not None:
            return
        if self._optimizer is None:
            raise loop_error("the task asks for noise, and `fit` has not called `job.private`")
        self._require_same_weights()
        if self._taken < self._steps:
            raise loop_error(f"`fit` has taken {self._taken} of the {self._steps} steps of `job.private`")
        self._gradients.finish_round()

    def __call__(self, model: Any, optimizer: Any, data: Any) -> tuple[Any, PrivateBatches]:
        """Return an optimizer that clips and adds noise, and the batches of all of the round's epochs."""
        from opacus.optimizers import DPOptimizer

        self._require_arguments(model, optimizer, data)
        require_private_state(optimizer)
        self._resources.callback(note_private_state, optimizer)
        self._resources.enter_context(self._gradients.recording())
        self._resources.enter_context(optimizer.register_step_pre_hook(self._require_own_step))
        self._optimizer = DPOptimizer(
            optimizer,
            noise_multiplier=self._sgd.deviation / self._sgd.clip,
            max_grad_norm=self._sgd.clip,
            expected_batch_size=math.ceil(self._records / self._sgd.batches),
        )
        # A learning rate schedule needs `step` to be a method of the optimizer itself.
        self._optimizer.step = MethodType(lambda _, closure=None: self._step(closure), self._optimizer)
        read, parts = _batch_reader(data, self._containers, self._example), self._batches_per_step()
        return self._optimizer, PrivateBatches(self._batches(read, parts), self._steps * parts)

    def _batches_per_step(self) -> int:
        """Return a number that does not depend on the sample, because a learning rate schedule may count batches."""
        return math.ceil(self._records / self._sgd.batches / records_at_once(self._gradients.weights))

    def _sample(self, _step: int, /) -> Array:
        return self._sgd.poisson_sample(self._records)

    def _example(self, data: Any, row: int) -> Any:
        return data[row]

    def _require_arguments(self, model: Any, optimizer: Any, data: Any) -> None:
        if self._optimizer is not None:
            raise loop_error("`fit` has called `job.private` twice, and each round is charged once")
        if unwrapped(model) is not self._net:
            raise loop_error("`job.private` needs the module that `fit` is given, not a copy or a part")
        if not isinstance(optimizer, torch.optim.Optimizer):
            raise loop_error(f"`job.private` needs a PyTorch optimizer, not a {type(optimizer).__name__}")
        own = set(map(id, self._net.parameters()))
        trained = [weight for group in optimizer.param_groups for weight in group["params"] if weight.requires_grad]
        if not trained or not own.issuperset(map(id, trained)):
            raise loop_error("the optimizer of `job.private` must train weights of the module, and no others")
        if (count := self._containers.count(data)) != self._records:
            given = f"a {type(data).__name__} without a length" if count is None else f"{count} examples"
            raise loop_error(f"`job.private` was given {given}, and the organisation has {self._records}")

    def _batches(self, read: Callable[[Array], Any], parts: int) -> Iterator[Any]:
        """Yield each step's Poisson sample, in `parts` batches.

        In place of an empty batch, which many models reject, the loop gets one record whose gradient is discarded.
        """
        for step in range(self._steps):
            for part, rows in enumerate(np.array_split(self._sample(step), parts), 1):
                self._rows, self._ends_step = rows, part == parts
                self._gradients.begin(max(len(rows), 1))
                yield read(rows if len(rows) else np.zeros(1, np.intp))
                if self._rows is not None:
                    raise loop_error("`fit` has gone on to the next batch of `job.private` without a step")

    def _step(self, closure: Callable[[], Any] | None) -> Any:
        """Clip and add up the batch's gradients; if it ends a step, add noise and let the user's optimizer step."""
        with torch.enable_grad():
            loss = None if closure is None else closure()
        if self._rows is None:
            raise loop_error("`fit` has taken more steps than `job.private` has batches")
        rows, self._rows = len(self._rows), None
        self._require_same_weights()
        self._gradients.end(self._optimizer.params)
        if rows:
            sums = self._gradients.clipped_sum(self._optimizer.params)
            self._sums = (
                [total.add_(part) for total, part in zip(self._sums, sums, strict=True)] if self._sums else sums
            )
        if self._ends_step:
            self._add_noise()
            self._is_stepping = True
            try:
                self._optimizer.original_optimizer.step()
            finally:
                self._is_stepping = False
            self._taken, self._expected = self._taken + 1, self._copy_of_weights()
        return loss

    def _add_noise(self) -> None:
        """Replace each weight's gradient by the noisy mean of the records' clipped gradients."""
        for weight in self._optimizer.params:
            total = self._sums.pop(0).cpu().double().numpy() if self._sums else np.zeros(weight.shape)
            (noisy,) = self._sgd.step([total], self._records)
            weight.grad = torch.as_tensor(noisy, device="cpu").to(weight).view_as(weight)

    def _require_own_step(self, *_: Any) -> None:
        if not self._is_stepping:
            raise loop_error("`fit` has stepped its original optimizer, not the one that `job.private` returns")

    def _copy_of_weights(self) -> dict[str, Any]:
        state = self._net.state_dict()
        return {name: state[name].clone() for name in self._sent}

    def _require_same_weights(self) -> None:
        state = self._net.state_dict()
        for name, expected in self._expected.items():
            if name not in state or not _is_same(state[name], expected):
                raise loop_error(f"`fit` has changed {name} without the noise of `job.private`")


class PrivateBatches:
    """The batches of all epochs of a round. They can be read only once, so a loop over epochs adds no step."""

    def __init__(self, batches: Iterator[Any], count: int) -> None:
        self._batches, self._count = batches, count

    def __iter__(self) -> Iterator[Any]:
        return self._batches

    def __len__(self) -> int:
        return self._count


def records_at_once(weights: Sequence[Any]) -> int:
    """Return the number of records whose gradients of these weights fit into `GRADIENT_BYTES`; at least 1."""
    return max(1, GRADIENT_BYTES // sum(int(weight.nbytes) for weight in weights))


def _batch_reader(data: Any, containers: Containers, example: Callable[[Any, int], Any]) -> Callable[[Array], Any]:
    """Return a function that makes a batch of tensors from the examples at some indices."""
    torch_data = torch.utils.data
    collate = torch_data.default_collate
    if isinstance(data, torch_data.DataLoader):
        sampled = sampled_examples(data)
        if sampled.probabilities is not None or sampled.has_repeats:
            warn(
                logger,
                "FL-WARN-NO-EFFECT",
                "`job.private` draws each record with the same probability, so your loader's sampler has no effect. "
                "To favour a rare class, multiply each record's loss by a fixed weight for its class",
            )
        data, collate = sampled.dataset, data.collate_fn if data.batch_sampler else collate
    if isinstance(data, torch_data.IterableDataset):
        raise loop_error("`job.private` draws examples by their index, which an IterableDataset does not allow")
    count = containers.count(data) or 0
    if hasattr(data, "shape") or isinstance(data, tuple | Mapping) or len(data) != count:  # Each array is a column.
        return lambda rows: torch_data.default_convert(containers.select(data, count, rows))
    return lambda rows: collate([example(data, row) for row in rows.tolist()])


def _is_same(now: Any, expected: Any) -> bool:
    """Return whether a tensor has the expected values, also after a move or a cast, and also if they are NaN."""
    return now.shape == expected.shape and bool(now.allclose(expected.to(now), rtol=0, atol=0, equal_nan=True))
