"""Differentiate the loss of one batch by a user's weights, with TensorFlow, PyTorch or JAX."""

from __future__ import annotations

import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any, NamedTuple

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.nested_arrays.convert import as_array, is_complex
from fabric_fl.learning.own_code.array_weights import ArrayWeights
from fabric_fl.learning.own_code.keras_weights import KerasWeights
from fabric_fl.learning.own_code.torch_weights import TorchWeights
from fabric_fl.learning.own_code.weights import Weights
from fabric_fl.learning.torch.runtime import torch

BatchLoss = Callable[[Any, Any], Any]
"""A function of a model and a batch, which returns the batch's mean loss as a tensor of the model's library."""

Slopes = tuple[Any, Sequence[Any]]
"""A loss, and its gradient by each of several tensors; None for a tensor on which it does not depend."""


class _Normalisation(NamedTuple):
    """A batch normalisation in inference, `scale * (x - mean) / sqrt(variance + epsilon) + offset`."""

    scale: Any
    offset: Any
    mean: Any
    variance: Any
    epsilon: float


class Autodiff(ABC):
    """The gradient of a loss by the weights that a model sends, at their present values.

    Attributes:
        usual_loss: The loss that such a model most likely has; None if there is no telling.
    """

    usual_loss: BatchLoss | None = None

    def __init__(self, weights: Weights) -> None:
        self._sent = weights.sent
        self._places = {id(part.value): place for place, part in enumerate(self._sent)}

    def gradient(self, loss: BatchLoss, batch: Any) -> tuple[Any, list[Array]]:
        """Return a batch's loss, and its gradient by each array that is sent."""
        layers = [layer for layer in self._normalisations() if self._places.keys() >= set(map(id, layer[:4]))]
        derived = {id(statistic) for layer in layers for statistic in (layer.mean, layer.variance)}
        places = [place for place, part in enumerate(self._sent) if id(part.value) not in derived]
        value, gradients = self._differentiate(loss, batch, [self._sent[place].value for place in places])
        computed = dict(zip(places, gradients, strict=True))
        del gradients  # Each tensor is then freed once it is converted, as one of bfloat16 must be.
        slopes = [
            np.zeros(part.shape, np.float32) if (slope := computed.pop(place, None)) is None else as_array(slope)
            for place, part in enumerate(self._sent)
        ]
        # The libraries' kernels give no gradient by running statistics. It follows from that by scale and offset.
        for layer in layers:
            by_scale, by_offset, by_mean, by_variance = (self._places[id(tensor)] for tensor in layer[:4])
            scale, variance = as_array(layer.scale), as_array(layer.variance).astype(np.float32) + layer.epsilon
            slopes[by_mean] = np.asarray(-slopes[by_offset] * scale / np.sqrt(variance), np.float32)
            slopes[by_variance] = -slopes[by_scale] * scale / (2 * variance)
        return value, slopes

    @abstractmethod
    def _differentiate(self, loss: BatchLoss, batch: Any, tensors: Sequence[Any]) -> Slopes: ...

    def _normalisations(self) -> Iterator[_Normalisation]:
        return iter(())


def autodiff_of(weights: Weights) -> Autodiff | None:
    """Return the `Autodiff` for a model's library; None if that has no gradients, or if a weight is complex."""
    if any(is_complex(part.value) for part in weights.sent):
        return None
    if isinstance(weights, KerasWeights):
        return _Keras(weights)
    if isinstance(weights, TorchWeights):
        return _PyTorch(weights)
    return _Jax(weights) if isinstance(weights, ArrayWeights) and "jax" in sys.modules else None


class _PyTorch(Autodiff):
    def __init__(self, weights: TorchWeights) -> None:
        super().__init__(weights)
        self._net = weights.undistributed
        self.usual_loss = partial(_cross_entropy_or_squared_error, device=weights.device)

    def _differentiate(self, loss: BatchLoss, batch: Any, tensors: Sequence[Any]) -> Slopes:
        self._net.eval()  # `evaluate` may end in training mode, in which BatchNorm would learn from the holdout.
        return _with_torch(partial(loss, self._net, batch), tensors)

    def _normalisations(self) -> Iterator[_Normalisation]:
        for layer in self._net.modules():
            if isinstance(layer, torch.nn.modules.batchnorm._NormBase):
                yield _Normalisation(layer.weight, layer.bias, layer.running_mean, layer.running_var, layer.eps)


class _Keras(Autodiff):
    def __init__(self, weights: KerasWeights) -> None:
        super().__init__(weights)
        self._model, self._keras = weights.model, weights.keras
        if getattr(self._model, "loss", None) is not None:
            self.usual_loss = self._compiled_loss

    def _compiled_loss(self, model: Any, batch: Any) -> Any:
        x, y, weights = self._keras.utils.unpack_x_y_sample_weight(batch)
        if not hasattr(self._keras, "ops"):  # The losses of Keras 2 take no numpy arrays.
            tf = sys.modules["tensorflow"]
            y, weights = tf.nest.map_structure(lambda part: part if part is None else tf.identity(part), (y, weights))
        return model.compute_loss(x, y, model(x, training=False), weights)

    def _differentiate(self, loss: BatchLoss, batch: Any, tensors: Sequence[Any]) -> Slopes:
        of_batch = partial(loss, self._model, batch)
        if not hasattr(self._keras, "ops"):  # Keras 2
            is_compiled = getattr(loss, "__func__", None) is _Keras._compiled_loss  # The user's may need eager mode.
            traced = self._traced(batch, tensors) if is_compiled else None
            return _with_tensorflow(of_batch, tensors) if traced is None else traced(*batch)
        values, backend = [variable.value for variable in tensors], self._keras.backend.backend()
        if backend != "jax":
            return (_with_torch if backend == "torch" else _with_tensorflow)(of_batch, values)

        def at(traced: Sequence[Any]) -> Any:
            with self._keras.StatelessScope(list(zip(tensors, traced, strict=True)), collect_losses=True):
                return of_batch()

        return _with_jax(at, values)

    def _traced(self, batch: Any, variables: Sequence[Any]) -> Callable[..., Slopes] | None:
        """Return the gradient of Keras 2's compiled loss as a traced function of a batch's arrays, if that is possible.

        It takes a fraction of the time of eager execution, and organisations that share the model share it too.
        """
        tf, compiled = sys.modules["tensorflow"], self._model.compiled_loss
        if compiled is None or not (isinstance(batch, tuple) and all(type(part) is np.ndarray for part in batch)):
            return None

        def slopes(*arrays: Any) -> Slopes:
            return _with_tensorflow(partial(self._compiled_loss, self._model, arrays), variables)

        # They are stored with the loss, so that they end with the model, or when it is compiled again.
        functions: dict[Any, Callable[..., Slopes] | None] = vars(compiled).setdefault("_traced_gradients", {})
        key = (*map(id, variables), *((part.shape[1:], part.dtype) for part in batch))
        if key not in functions:
            functions[key] = None
            with suppress(Exception):  # Some models run only eagerly.
                specs = [tf.TensorSpec((None, *part.shape[1:]), part.dtype) for part in batch]
                unconverted = tf.autograph.experimental.do_not_convert(slopes)
                functions[key] = tf.function(unconverted, autograph=False).get_concrete_function(*specs)
        return functions[key]

    def _normalisations(self) -> Iterator[_Normalisation]:
        for layer in self._model._flatten_layers():
            if isinstance(layer, self._keras.layers.BatchNormalization) and layer.built:
                yield _Normalisation(layer.gamma, layer.beta, layer.moving_mean, layer.moving_variance, layer.epsilon)


class _Jax(Autodiff):
    def __init__(self, weights: ArrayWeights) -> None:
        super().__init__(weights)
        self._with_sent = weights.with_sent

    def _differentiate(self, loss: BatchLoss, batch: Any, tensors: Sequence[Any]) -> Slopes:
        return _with_jax(lambda traced: loss(self._with_sent(traced), batch), tensors)


def _cross_entropy_or_squared_error(net: Any, batch: Any, device: Any) -> Any:
    """Return a PyTorch module's cross-entropy on a pair with integer labels, and otherwise its mean squared error."""
    if not isinstance(batch, tuple | list) or len(batch) != 2:
        raise TypeError("a batch is not a pair of inputs and labels")
    x, y = (torch.as_tensor(part, device=device) for part in batch)
    if y.is_floating_point():
        return torch.nn.functional.mse_loss(net(x).reshape(y.shape), y)
    outputs = net(x)
    # On a GPU, a label that is not a class would make the device unusable for the rest of the process.
    if ((y >= outputs.shape[1]) | ((y < 0) & (y != -100))).any():
        raise ValueError("the labels are not classes of the outputs")
    return torch.nn.functional.cross_entropy(outputs.float(), y.long())


def _with_tensorflow(loss: Callable[[], Any], variables: Sequence[Any]) -> Slopes:
    tf = sys.modules["tensorflow"]
    with tf.GradientTape(watch_accessed_variables=False) as tape:
        tape.watch(variables)
        value = loss()
    slopes = tape.gradient(value, variables)
    return value, [slope if slope is None else tf.convert_to_tensor(slope) for slope in slopes]  # Some are sparse.


def _with_torch(loss: Callable[[], Any], tensors: Sequence[Any]) -> Slopes:
    with torch.enable_grad(), ExitStack() as restore:
        for tensor in tensors:
            restore.callback(tensor.requires_grad_, tensor.requires_grad)
            tensor.requires_grad_()
        value = loss()
        slopes = torch.autograd.grad(value, tensors, allow_unused=True)
    return value, [slope if slope is None else slope.to_dense() for slope in slopes]


def _with_jax(loss: Callable[[Sequence[Any]], Any], arrays: Sequence[Any]) -> Slopes:
    value, slopes = sys.modules["jax"].value_and_grad(loss)(list(arrays))
    return value, slopes
