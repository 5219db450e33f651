"""Read and replace the weights of a user's `torch.nn.Module`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.own_code.weights import Fit, Part, Role, Weights
from fabric_fl.learning.torch.custom_loop import OwnLoop, Penalty
from fabric_fl.learning.torch.model import require_module, unwrapped
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.learning.trainer import TrainingTask


class TorchWeights(Weights):
    """Read and replace the weights of a user's PyTorch module.

    Updates contain the parameters that require gradients, and the floating-point buffers of layers that are trained.

    Raises:
        ModelError: The model is not a `torch.nn.Module`, or has lazy layers.
    """

    has_penalty = True

    def __init__(self, model: Any) -> None:
        require_module(model)
        self._net = unwrapped(model)
        super().__init__(model, list(_classify_module_tensors(self._net)))
        self._loop: OwnLoop | None = None
        self._penalty: Penalty | None = None  # of the last `fit`

    @property
    def device(self) -> Any:
        """The PyTorch device of the module's first weight that is sent in updates."""
        return self.sent[0].value.device

    def load(self, arrays: Sequence[Array]) -> None:
        """Copy new values into the PyTorch module's shared weights, and put it into evaluation mode."""
        self._refresh_tensor_references()
        for part, array in zip(self.sent, arrays, strict=True):
            _copy_array_into_tensor(part.value, array)
        self.model.eval()

    def train(self, fit: Fit, job: Job, task: TrainingTask) -> list[Array]:
        """Call the user's `fit` on the PyTorch module, and return the new values of the weights that updates contain.

        Frozen weights are restored afterwards.
        """
        self._loop = self._loop or OwnLoop(fit)
        self.model.train()
        frozen = {part.name.rpartition(".")[0] for part in self.parts if part.role is Role.FROZEN}
        statistics = {part.name.rpartition(".")[0] for part in self.sent if part.role is Role.STATISTIC}
        for name, layer in self._net.named_modules():
            if name in frozen - statistics and getattr(layer, "running_mean", None) is not None:
                layer.eval()
        penalty = Penalty(task, [part.value for part in self.sent])
        with self._restoring_frozen(_copy_array_into_tensor):
            self._loop(self.model, replace(job, penalty=penalty), penalty)
        penalty.require_used()
        self._penalty = penalty
        self._refresh_tensor_references()
        return self.read()

    def require_algorithm(self, examples: int) -> None:
        """Raise TrainerError if the last call of the user's `fit` trained in a way that breaks FedProx or SCAFFOLD."""
        if self._penalty is not None and (misuse := self._penalty.misuse(examples)):
            raise misuse

    def _refresh_tensor_references(self) -> None:
        """Look up the module's tensors again, because training it or moving it to another device may replace them."""
        state = self._net.state_dict(keep_vars=True)
        self.parts, self.sent = (
            [part._replace(value=state.get(part.name, part.value)) for part in parts]
            for parts in (self.parts, self.sent)
        )


def _copy_array_into_tensor(tensor: Any, array: Array) -> None:
    """Overwrite a PyTorch tensor in place with a numpy array's values, without recording gradients."""
    with torch.no_grad():
        tensor.copy_(torch.from_numpy(np.array(array)))


def _classify_module_tensors(net: Any) -> Iterator[Part]:
    """Yield each tensor of a PyTorch module with its role: trained, frozen, running statistic, tied or local.

    A tied tensor is an earlier one under a second name. A local tensor is an integer or boolean buffer, such as a
    counter, which is never sent to other organisations.
    """
    seen = set()
    named = dict(net.named_parameters(remove_duplicate=False))
    # A module that was only used for inference so far may have no parameter that requires gradients.
    trained = {name for name, tensor in named.items() if tensor.requires_grad} or set(named)
    for name, tensor in net.state_dict(keep_vars=True).items():
        if not isinstance(tensor, torch.Tensor):
            continue
        if id(tensor) in seen:
            role = Role.TIED
        elif name in named:
            role = Role.TRAINED if name in trained and tensor.is_floating_point() else Role.FROZEN
        elif not tensor.is_floating_point():
            role = Role.LOCAL
        else:  # An attention mask holds infinity, which cannot be sent.
            learns = not trained.isdisjoint(_parameters_near_buffer(name, named)) and bool(tensor.isfinite().all())
            role = Role.STATISTIC if learns else Role.FROZEN
        seen.add(id(tensor))
        yield Part(name, tensor, role)


def _parameters_near_buffer(buffer: str, parameters: dict[str, Any]) -> list[str]:
    """Return the parameter names of the innermost submodule that contains this buffer and has parameters."""
    layer = buffer
    while layer := layer.rpartition(".")[0]:
        if inside := [name for name in parameters if name.startswith(f"{layer}.")]:
            return inside
    return list(parameters)
