"""DP-SGD for PyTorch modules, with per-example gradients by `torch.func.vmap`. See `privacy/dp_sgd.py`."""

from __future__ import annotations

from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.errors import DataError, ModelError
from fabric_fl.learning.interruption import unless_interrupted
from fabric_fl.learning.privacy.dp_sgd import DPSGD, Weights, require_sgd, train_dp_sgd
from fabric_fl.learning.torch.data import TorchData, features_and_labels, to_device
from fabric_fl.learning.torch.losses import LOSSES
from fabric_fl.learning.torch.model import TaskModule, outputs_of
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.learning.trainer import TrainingTask


def require_without_statistics(task: TrainingTask, module: TaskModule) -> None:
    """Reject a module or optimizer for which DP-SGD gives no guarantee or is not implemented.

    Raises:
        ModelError: The module sends running statistics, which get no noise, or the optimizer is not sgd.
    """
    require_sgd(task.optimizer)
    if module.has_statistics:
        raise ModelError(
            "the module sends running statistics of its batches, which no noise hides",
            code="FL-MODEL-OPTION",
            remedy="The task's creator must choose GroupNorm or LayerNorm, or freeze these layers with `trained`.",
        )


def train_module_dp_sgd(task: TrainingTask, module: TaskModule, data: TorchData, device: Any) -> None:
    """Train a module in place with DP-SGD."""
    assert task.privacy is not None
    require_without_statistics(task, module)
    module.net.eval()  # No dropout, and no layer that mixes the examples of a batch.
    noise, parameters = DPSGD.of(task.privacy), [part for _, part in module.parts()]

    def clipped(weights: Weights, parts: list[npt.NDArray[np.int64]]) -> Weights:
        _copy_into_parameters(parameters, weights)
        total = [np.zeros_like(array) for array in weights]
        for batch in unless_interrupted(data.batches(parts)):
            of_batch = clipped_gradients(module, task.loss, to_device(batch, device), noise)
            total = [before + part for before, part in zip(total, of_batch, strict=True)]
        return total

    trained = train_dp_sgd(
        [array.astype(np.float64) for array in module.weights()],
        len(data),
        noise,
        epochs=task.epochs,
        rate=float(task.learning_rate),
        at_once=task.batch_size,
        clipped=clipped,
    )
    _copy_into_parameters(parameters, trained)


def clipped_gradients(module: TaskModule, loss: str, batch: Any, noise: DPSGD) -> Weights:
    """Sum a batch's per-example gradients, each clipped to the L2 norm `clip` over all tensors together."""
    features, labels = features_and_labels(batch)
    if not torch.is_tensor(features):
        raise DataError(
            "with noise, a module takes one tensor, and the examples have several inputs",
            code="FL-DATA-SHAPE",
            remedy="Give pairs (features, labels), and let the module derive the rest, such as the attention mask.",
        )
    features = module.cast_features(features)
    with torch.no_grad():
        targets = LOSSES[loss].targets(outputs_of(module.net(features)), labels)
    learnt = {name: part.detach() for name, part in module.net.named_parameters() if part.requires_grad}

    def of_one(parameters: Any, example: Any, target: Any) -> Any:
        outputs = outputs_of(torch.func.functional_call(module.net, parameters, (example[None],)))
        return LOSSES[loss].mean(outputs.float(), target[None])

    of_examples = torch.func.vmap(torch.func.grad(of_one), in_dims=(None, 0, 0))(learnt, features, targets)
    rows = [of_examples[name].flatten(1).to("cpu").double() for name in learnt]
    squares: Any = sum(row.square().sum(dim=1) for row in rows)
    factors = torch.from_numpy(noise.clip_factors(squares.numpy()))
    gradients: Weights = []
    for name, row in zip(learnt, rows, strict=True):
        usable = torch.where(factors[:, None] > 0, row, 0.0)  # also zeroes a gradient that is NaN
        gradients.append((factors @ usable).reshape(learnt[name].shape).numpy())
    return gradients


def _copy_into_parameters(parameters: list[Any], weights: Weights) -> None:
    with torch.no_grad():
        for parameter, array in zip(parameters, weights, strict=True):
            parameter.copy_(torch.from_numpy(array))
