"""DP-SGD for Keras 3 on JAX and PyTorch, with per-example gradients by `vmap`. See `privacy/dp_sgd.py`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from importlib import import_module
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.interruption import unless_interrupted
from fabric_fl.learning.privacy.dp_sgd import DPSGD, Weights, require_sgd, train_dp_sgd
from fabric_fl.learning.trainer import TrainingTask

_BACKENDS = ("jax", "torch")


def require_dp_sgd_support(task: TrainingTask, backend: str) -> None:
    """Reject an optimizer or backend for which DP-SGD is not implemented.

    Raises:
        ModelError: The optimizer is not sgd (momentum belongs to the server step), or the backend is neither JAX nor
            PyTorch, which compute per-example gradients.
    """
    require_sgd(task.optimizer)
    if backend not in _BACKENDS:
        raise ModelError(
            f"Keras 3 trains with noise on JAX and PyTorch, not on {backend}",
            code="FL-MODEL-OPTION",
            remedy="Install one of them and name it before Python starts: KERAS_BACKEND=jax.",
        )


class KerasDPSGD:
    """Train a Keras 3 model with DP-SGD.

    Args:
        network: The model, which is trained in place.
        loss: Called with labels and predictions; returns the mean loss.
        task: The task's training settings, with `privacy`.
        backend: Name of the Keras backend.
    """

    def __init__(self, network: Any, loss: Any, task: TrainingTask, backend: str) -> None:
        assert task.privacy is not None
        require_dp_sgd_support(task, backend)
        self._network, self._loss, self._task = network, loss, task
        self._noise = DPSGD.of(task.privacy)
        self._gradients = self._jax_gradient_function() if backend == "jax" else self._torch_gradient_function()

    def learn(self, arrays: Sequence[Array]) -> None:
        """Train the model in place with DP-SGD on features, labels and optional sample weights."""
        variables, task = self._network.trainable_variables, self._task
        weights = arrays[2] if len(arrays) > 2 else np.ones(len(arrays[0]), np.float32)
        examples = (arrays[0], arrays[1], weights.astype(np.float32))

        def clipped(current: Weights, parts: list[npt.NDArray[np.int64]]) -> Weights:
            _assign_to_variables(variables, current)
            total = [np.zeros_like(array) for array in current]
            for part in unless_interrupted(parts):
                padded = np.resize(part, task.batch_size)  # so that JAX compiles one shape
                rows = self._gradients(*(array[padded] for array in examples))
                of_part = _clipped_sum([row[: len(part)] for row in rows], self._noise)
                total = [before + added.reshape(before.shape) for before, added in zip(total, of_part, strict=True)]
            return total

        trained = train_dp_sgd(
            [np.asarray(array, np.float64) for array in _variables_as_arrays(variables)],
            len(examples[0]),
            self._noise,
            epochs=task.epochs,
            rate=float(task.learning_rate),
            at_once=task.batch_size,
            clipped=clipped,
        )
        _assign_to_variables(variables, trained)

    def _single_example_loss(self, trained: Any, others: Any, x: Any, y: Any, weight: Any) -> Any:
        """Return one example's weighted loss as a pure function of the model's variables, for per-example gradients."""
        answers, _ = self._network.stateless_call(trained, others, x[None], training=False)
        return self._loss(y[None], answers) * weight

    def _jax_gradient_function(self) -> Callable[..., list[Array]]:
        jax = import_module("jax")
        gradients = jax.jit(jax.vmap(jax.grad(self._single_example_loss), in_axes=(None, None, 0, 0, 0)))
        return lambda *examples: [np.asarray(rows) for rows in gradients(*self._variable_values(), *examples)]

    def _torch_gradient_function(self) -> Callable[..., list[Array]]:
        torch = import_module("torch")
        gradients = torch.func.vmap(torch.func.grad(self._single_example_loss), in_dims=(None, None, 0, 0, 0))

        def rows(*examples: Array) -> list[Array]:
            trained, others = ([value.detach() for value in values] for values in self._variable_values())
            device = trained[0].device
            of_examples = gradients(trained, others, *(torch.from_numpy(array).to(device) for array in examples))
            return [row.cpu().numpy() for row in of_examples]

        return rows

    def _variable_values(self) -> tuple[list[Any], list[Any]]:
        network = self._network
        return [item.value for item in network.trainable_variables], [
            item.value for item in network.non_trainable_variables
        ]


def _clipped_sum(rows: list[Array], noise: DPSGD) -> Weights:
    """Sum per-example gradients `[n, …]`, each clipped to the L2 norm `clip` over all tensors; return flat sums."""
    flat = [row.reshape(len(row), -1).astype(np.float64) for row in rows]
    with np.errstate(all="ignore"):
        squares = np.sum([(row * row).sum(axis=1) for row in flat], axis=0)
    factors = noise.clip_factors(squares)
    usable = factors[:, np.newaxis] > 0  # also excludes a gradient that is NaN
    return [factors @ np.where(usable, row, 0.0) for row in flat]


def _variables_as_arrays(variables: Sequence[Any]) -> list[Array]:
    return [variable.numpy() for variable in variables]


def _assign_to_variables(variables: Sequence[Any], weights: Weights) -> None:
    for variable, array in zip(variables, weights, strict=True):
        variable.assign(array.astype(np.float32))
