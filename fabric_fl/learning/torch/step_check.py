"""Check that a user's PyTorch module, loss and optimizer train the same after being rebuilt from task settings."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import deepcopy
from functools import partial
from typing import Any

from fabric_fl.learning import step_check
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.quiet import quiet_libraries
from fabric_fl.learning.tff.unwrap import is_from
from fabric_fl.learning.torch.losses import LOSSES
from fabric_fl.learning.torch.model import TaskModule, outputs_of
from fabric_fl.learning.torch.module_spec import Recipe
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.learning.torch.trainer import make_optimizer

logger = logging.getLogger(__name__)


@quiet_libraries()
def require_same_training(
    net: Any, loss: Any, optimizer: Any, described: ModelDescription, fields: Mapping[str, Any]
) -> None:
    """Check that the module, loss and optimizer rebuilt from a task's settings train like the user's PyTorch ones.

    Both sets take trial steps on made-up data, and the resulting weights are compared. The user's objects are not
    changed. Nothing is compared if only adapters are trained, and only the optimizer if the module rejects such data.

    Args:
        net: The user's module.
        loss: The user's loss, as a name or an object.
        optimizer: The user's optimizer, as it was passed to `create_task`; None if there is none.
        described: The task's description of the module.
        fields: The task's fields that describe the optimizer.

    Raises:
        ModelError: The weights differ after a step.
    """
    recipe, copies = Recipe.from_text(described.architecture), dict[int, Any]()
    with torch.random.fork_rng(()):  # New adapters draw numbers.
        rebuilt = TaskModule(deepcopy(net, copies), recipe)
    # `deepcopy` has filled `copies` with each object's copy by the original's `id`. This reverses that mapping.
    originals = {id(copies[id(part)]): part for part in net.parameters() if id(part) in copies}
    pairs = {
        name: (originals[id(part)], part)
        for name, part in rebuilt.parts()
        if part.requires_grad and id(part) in originals
    }
    if not pairs:  # Only adapters are trained, which the task adds.
        return
    own, theirs = ([pair[side] for pair in pairs.values()] for side in (0, 1))
    start = _tensors_as_arrays(own)

    def compare(what: str, factor: float, mine: Callable[[], object], other: Callable[[], object]) -> None:
        steps = partial(_weights_after_training, own, mine), partial(_weights_after_training, theirs, other)
        step_check.require_same_steps(what, list(pairs), step_check.enlarged(start, factor), *steps)

    with _restoring_module_state(net, own), torch.random.fork_rng(()), torch.enable_grad():
        # The optimizer is tested only if it holds this module's parameters. Large values trigger gradient clipping.
        held = {id(part) for group in getattr(optimizer, "param_groups", ()) for part in group["params"]}
        for factor in (1, 10_000) if held & {id(part) for part in net.parameters()} else ():
            mine = partial(_take_synthetic_steps, own, partial(_unused_copy, optimizer), factor)
            other = partial(_take_synthetic_steps, theirs, partial(_task_optimizer, fields, theirs), factor)
            compare(step_check.OPTIMIZER, factor, mine, other)
        of_task = LOSSES.get(described.loss, lambda outputs, labels: (outputs * labels).mean())
        x = rebuilt.cast_features(torch.from_numpy(recipe.probe.inputs())).to(own[0].device)
        try:
            for factor in (1, 8):
                mine = partial(_step, net, own, x, described.loss, loss if is_from(loss, "torch") else of_task)
                other = partial(_step, rebuilt.called, theirs, x, described.loss, of_task)
                compare(step_check.MODEL, factor, mine, other)
        except ModelError:
            raise
        except Exception as error:  # noqa: BLE001  # whatever a module raises, for instance of a second input
            logger.info("the module's training is not compared, because it does not take made-up data: %s", error)


@contextmanager
def _restoring_module_state(net: Any, trained: Sequence[Any]) -> Iterator[None]:
    """Make only `trained` require gradients in the block, then restore the module's values, flags and modes.

    A trial step cannot run on a copy of the module instead, because the task's module is a copy too, and the step has
    to show whatever copying loses.
    """
    values = [(part, part.detach().clone()) for part in (*trained, *net.buffers())]
    flags = [(part, part.requires_grad, part.grad) for part in net.parameters()]
    modes = [(layer, layer.training) for layer in net.modules()]
    try:
        for part, *_ in flags:
            part.grad = None
            part.requires_grad_(False)
        for part in trained:
            part.requires_grad_(True)
        yield
    finally:
        with torch.no_grad():
            for part, value in values:
                part.copy_(value)
        for part, is_trained, gradient in flags:
            part.requires_grad_(is_trained).grad = gradient
        for layer, is_training in modes:
            layer.training = is_training


def _tensors_as_arrays(parts: Sequence[Any]) -> list[Array]:
    return [part.detach().to("cpu", torch.float32, copy=True).numpy() for part in parts]


def _weights_after_training(parts: Sequence[Any], train: Callable[[], object], start: Sequence[Array]) -> list[Array]:
    with torch.no_grad():
        for part, array in zip(parts, start, strict=True):
            part.copy_(torch.from_numpy(array))
            part.grad = None
    train()
    return _tensors_as_arrays(parts)


def _take_synthetic_steps(parts: Sequence[Any], make: Callable[[], Any], factor: float) -> None:
    """Apply two made-up gradients with a new PyTorch optimizer, so that its effect can be compared with another's."""
    optimizer = make()
    for step in range(2):
        for part in parts:
            part.grad = torch.from_numpy(step_check.synthetic_gradient(part.shape, step, factor)).to(part)
        optimizer.step()


def _unused_copy(optimizer: Any) -> Any:
    """Return a copy of the user's PyTorch optimizer as it was before its first step.

    Attributes that were added to the optimizer after its creation are kept.
    """
    groups = [dict(group) for group in optimizer.param_groups]
    copy = type(optimizer)(groups)
    vars(copy).update(vars(optimizer) | {"state": defaultdict(dict, copy.state), "param_groups": groups})
    return copy


def _task_optimizer(fields: Mapping[str, Any], parts: Sequence[Any]) -> Any:
    given = [(name, repr(value)) for name, value in fields.items() if name not in ("optimizer", "learning_rate")]
    return make_optimizer(fields["optimizer"], fields["learning_rate"], parts, given)


def _step(net: Any, parts: Sequence[Any], x: Any, name: str, loss: Callable[[Any, Any], Any]) -> None:
    """Take one trial SGD step on a PyTorch module in eval mode, with made-up labels and a learning rate of 1."""
    torch.default_generator.manual_seed(0)  # for what is random even in `eval`
    outputs = outputs_of(net.eval()(x)).float()
    outputs = outputs / (1 + outputs.detach().abs().max())  # Libraries cut off extreme probabilities differently.
    outputs = outputs.sigmoid() if name.endswith("crossentropy") else outputs
    labels = step_check.synthetic_labels(name, outputs.shape, min(1, outputs.ndim - 1))
    loss(outputs, torch.from_numpy(labels).to(outputs.device)).backward()
    with torch.no_grad():
        for part in parts:
            part.sub_(0 if part.grad is None else part.grad)
