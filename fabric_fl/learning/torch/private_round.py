"""`job.private`: DP-SGD in a user's own PyTorch loop.

The user's `fit` calls `optimizer, batches = job.private(net, optimizer, job.data)`, and trains with the results. Opacus
computes and clips each record's gradient. The batches and the noise are those of `privacy/dp_sgd.py`, which draws them
from the operating system. The user's optimizer sees only noisy gradients, so any optimizer may be used.

The checks catch mistakes. They cannot see every loss that mixes the records of a batch, decisions that follow from the
training loss, or other data in a batch's place.
"""

from __future__ import annotations

import logging
import math
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from types import MethodType, TracebackType
from typing import Any, Self

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.own_code.containers import Containers
from fabric_fl.learning.privacy.dp_sgd import DPSGD
from fabric_fl.learning.torch.model import unwrapped
from fabric_fl.learning.torch.private_checks import (
    batch_normalisations,
    note_private_state,
    rejecting_weighted_means,
    require_private_state,
)
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.learning.torch.sampling import sampled_examples
from fabric_fl.learning.trainer import TrainingTask

logger = logging.getLogger(__name__)

GRADIENT_BYTES = 1 << 28
"""If the records' gradients of one step need more memory than this, the step is divided into several batches."""

_LOOP = (
    "Write `optimizer, batches = job.private(net, optimizer, job.data)` once in `fit`. For each of these batches, call "
    "`backward` once and then `optimizer.step()`, and change no weight in any other way. Nothing was sent."
)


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
        self._sgd, self._records, self._batch_size = DPSGD.of(task.privacy), records, task.batch_size
        self._steps = task.epochs * task.privacy.batches
        self._net, self._sent, self._containers = net, sent, containers
        self._expected = self._copy_of_weights()  # as the last noisy step has left them
        self._resources = ExitStack()
        self._optimizer: Any = None
        self._rows: Array | None = None  # of the batch that awaits its step
        self._ends_step = self._is_stepping = self._is_compared = False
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
            raise _loop_error("the task asks for noise, and `fit` has not called `job.private`")
        self._require_same_weights()
        if self._taken < self._steps:
            raise _loop_error(f"`fit` has taken {self._taken} of the {self._steps} steps of `job.private`")

    def __call__(self, model: Any, optimizer: Any, data: Any) -> tuple[Any, PrivateBatches]:
        """Return an optimizer that clips and adds noise, and the batches of all of the round's epochs."""
        from opacus import GradSampleModule
        from opacus.optimizers import DPOptimizer

        self._require_arguments(model, optimizer, data)
        require_private_state(optimizer)
        self._resources.callback(note_private_state, optimizer)
        self._resources.enter_context(warnings.catch_warnings())
        warnings.filterwarnings("ignore", "Full backward hook is firing")  # Opacus needs only the outputs' gradients.
        self._resources.callback(_forget_activations, self._net)
        self._resources.callback(GradSampleModule(self._net, strict=False).to_standard_module)
        self._resources.enter_context(rejecting_weighted_means(lambda: self._rows is not None))
        self._resources.enter_context(optimizer.register_step_pre_hook(self._require_own_step))
        self._optimizer = DPOptimizer(
            optimizer,
            noise_multiplier=self._sgd.deviation / self._sgd.clip,
            max_grad_norm=self._sgd.clip,
            expected_batch_size=math.ceil(self._records / self._sgd.batches),
        )
        # A learning rate schedule needs `step` to be a method of the optimizer itself.
        self._optimizer.step = MethodType(lambda _, closure=None: self._step(closure), self._optimizer)
        # `parts`, the batches per step, must not depend on the sample, because a learning rate schedule may count them.
        at_once = max(self._batch_size, GRADIENT_BYTES // sum(weight.nbytes for weight in self._trainable()))
        parts = math.ceil(self._records / self._sgd.batches / at_once)
        read = _batch_reader(data, self._containers)
        return self._optimizer, PrivateBatches(self._batches(read, parts), self._steps * parts)

    def _require_arguments(self, model: Any, optimizer: Any, data: Any) -> None:
        if self._optimizer is not None:
            raise _loop_error("`fit` has called `job.private` twice, and each round is charged once")
        if unwrapped(model) is not self._net:
            raise _loop_error("`job.private` needs the module that `fit` is given, not a copy or a part")
        if not isinstance(optimizer, torch.optim.Optimizer):
            raise _loop_error(f"`job.private` needs a PyTorch optimizer, not a {type(optimizer).__name__}")
        own = set(map(id, self._net.parameters()))
        trained = [weight for group in optimizer.param_groups for weight in group["params"] if weight.requires_grad]
        if not trained or not own.issuperset(map(id, trained)):
            raise _loop_error("the optimizer of `job.private` must train weights of the module, and no others")
        if (count := self._containers.count(data)) != self._records:
            given = f"a {type(data).__name__} without a length" if count is None else f"{count} examples"
            raise _loop_error(f"`job.private` was given {given}, and the organisation has {self._records}")

    def _batches(self, read: Callable[[Array], Any], parts: int) -> Iterator[Any]:
        """Yield each step's Poisson sample, in `parts` batches.

        In place of an empty batch, which many models reject, the loop gets one record whose gradient is discarded.
        """
        for _ in range(self._steps):
            for part, rows in enumerate(np.array_split(self._sgd.poisson_sample(self._records), parts), 1):
                self._rows, self._ends_step = rows, part == parts
                for weight in self._trainable():
                    weight.grad = weight.grad_sample = None
                yield read(rows if len(rows) else np.zeros(1, np.intp))
                if self._rows is not None:
                    raise _loop_error("`fit` has gone on to the next batch of `job.private` without a step")

    def _step(self, closure: Callable[[], Any] | None) -> Any:
        """Clip and add up the batch's gradients; if it ends a step, add noise and let the user's optimizer step."""
        with torch.enable_grad():
            loss = None if closure is None else closure()
        if self._rows is None:
            raise _loop_error("`fit` has taken more steps than `job.private` has batches")
        rows, self._rows = len(self._rows), None
        self._require_same_weights()
        self._require_gradient_for_each(max(rows, 1))
        if rows:
            self._optimizer.clip_and_accumulate()
        if self._ends_step:
            self._add_noise()
            self._is_stepping = True
            try:
                self._optimizer.original_optimizer.step()
            finally:
                self._is_stepping = False
            self._taken, self._expected = self._taken + 1, self._copy_of_weights()
        self._optimizer._is_last_step_skipped = not self._ends_step  # Its `zero_grad` then keeps the sum.
        return loss

    def _add_noise(self) -> None:
        """Replace each weight's gradient by the noisy mean of the records' clipped gradients."""
        for weight in self._optimizer.params:
            clipped, weight.summed_grad = weight.summed_grad, None
            total = np.zeros(weight.shape) if clipped is None else clipped.cpu().double().numpy()
            (noisy,) = self._sgd.step([total], self._records)
            weight.grad = torch.as_tensor(noisy).to(weight).view_as(weight)

    def _require_gradient_for_each(self, records: int) -> None:
        """Check that one backward pass has given each record of the batch one gradient, independent of the others."""
        if mixing := [name for name, layer in batch_normalisations(self._net) if layer.training]:
            raise TrainerError(
                f"the frozen layer {mixing[0]} is in training mode, in which it mixes the records of a batch",
                remedy="Leave out `net.train()`: `fit` gets the module in the right mode. Nothing was sent.",
            )
        names = {id(weight): name for name, weight in self._net.named_parameters()}
        weights = self._optimizer.params
        if all(weight.grad is None for weight in weights):
            raise _loop_error("`fit` has taken a step without calling `backward` for its batch")
        for weight in weights:
            name, of_records = names[id(weight)], getattr(weight, "grad_sample", None)
            if isinstance(of_records, list):
                raise _loop_error("`fit` has called `backward` twice for one step, so a record would count twice")
            if of_records is None and weight.grad is not None and weight.grad.any():
                raise TrainerError(
                    f"Opacus has no gradient of {name} for each record",
                    remedy="Keep the module in training mode, use that weight only in its own layer's `forward`, and "
                    "run any pass without `backward` under `torch.no_grad()`. Nothing was sent.",
                )
            if of_records is None:  # The loss does not depend on it.
                weight.grad_sample = weight.new_zeros((records, *weight.shape))
            elif len(of_records) != records:
                raise TrainerError(
                    f"{name} has gradients for {len(of_records)} records, and the batch of `job.private` has {records}",
                    remedy="Pass each batch through the module once and whole, with its records in the first axis of "
                    "each layer's input. Nothing was sent.",
                )
        if not self._is_compared:
            self._is_compared = True
            _warn_of_lost_gradients(weights, names)

    def _trainable(self) -> list[Any]:
        """Return the weights for which Opacus keeps each record's gradient, also if the optimizer lacks them."""
        return [weight for weight in self._net.parameters() if weight.requires_grad]

    def _require_own_step(self, *_: Any) -> None:
        if not self._is_stepping:
            raise _loop_error("`fit` has stepped its original optimizer, not the one that `job.private` returns")

    def _copy_of_weights(self) -> dict[str, Any]:
        state = self._net.state_dict()
        return {name: state[name].clone() for name in self._sent}

    def _require_same_weights(self) -> None:
        state = self._net.state_dict()
        for name, expected in self._expected.items():
            if name not in state or not _is_same(state[name], expected):
                raise _loop_error(f"`fit` has changed {name} without the noise of `job.private`")


class PrivateBatches:
    """The batches of all epochs of a round. They can be read only once, so a loop over epochs adds no step."""

    def __init__(self, batches: Iterator[Any], count: int) -> None:
        self._batches, self._count = batches, count

    def __iter__(self) -> Iterator[Any]:
        return self._batches

    def __len__(self) -> int:
        return self._count


def _batch_reader(data: Any, containers: Containers) -> Callable[[Array], Any]:
    """Return a function that makes a batch of tensors from the examples at some indices."""
    torch_data = torch.utils.data
    collate = torch_data.default_collate
    if isinstance(data, torch_data.DataLoader):
        data, collate = sampled_examples(data).dataset, data.collate_fn if data.batch_sampler else collate
    if isinstance(data, torch_data.IterableDataset):
        raise _loop_error("`job.private` draws examples by their index, which an IterableDataset does not allow")
    count = containers.count(data) or 0
    if hasattr(data, "shape") or isinstance(data, tuple | Mapping) or len(data) != count:  # Each array is a column.
        return lambda rows: torch_data.default_convert(containers.select(data, count, rows))
    return lambda rows: collate([data[row] for row in rows.tolist()])


def _forget_activations(net: Any) -> None:
    """Delete the inputs that Opacus has kept in the layers for a backward pass that never came."""
    for layer in net.modules():
        if isinstance(vars(layer).get("activations"), list):
            del layer.activations
            vars(layer).pop("max_batch_len", None)


def _warn_of_lost_gradients(weights: Sequence[Any], names: Mapping[int, str]) -> None:
    """Warn if the loss has a term that belongs to no record, such as a penalty on the weights, which Opacus omits."""
    gradients = [(weight, weight.grad.to_dense()) for weight in weights if weight.grad is not None]
    allowed = 0.05 * math.hypot(*(float(gradient.norm()) for _, gradient in gradients))
    if lost := [weight for weight, gradient in gradients if (weight.grad_sample.mean(0) - gradient).norm() > allowed]:
        logger.warning(
            "part of the gradient of %s belongs to no record, so `job.private` does not train with it. Give a penalty "
            "to the optimizer, as `weight_decay`; gradients are clipped already",
            names[id(lost[0])],
        )


def _is_same(now: Any, expected: Any) -> bool:
    """Return whether a tensor has the expected values, also after a move or a cast, and also if they are NaN."""
    return now.shape == expected.shape and bool(now.allclose(expected.to(now), rtol=0, atol=0, equal_nan=True))


def _loop_error(message: str) -> TrainerError:
    return TrainerError(message, remedy=_LOOP)
