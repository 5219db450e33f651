"""Import Keras 3 on demand, and build a Keras model from the architecture that a task stores."""

from __future__ import annotations

import importlib.util
import threading
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext
from functools import cache
from importlib.metadata import PackageNotFoundError, version
from typing import Any

from fabric_fl.aggregation import ModelBlob
from fabric_fl.aggregation.tensors import loadable_arrays
from fabric_fl.extras import install_command
from fabric_fl.extras.current_tensorflow import TENSORFLOW, protobuf_problem
from fabric_fl.learning.errors import LearningUnavailableError, ModelError
from fabric_fl.learning.keras.convert import HARD_SIGMOID, MASK_PROPAGATING_LAYERS, as_keras_3
from fabric_fl.learning.models.layer_allowlist import LAYERS, check_architecture
from hlf.osutil.pip_hint import package_command

_building = threading.Lock()


def has_keras_3() -> bool:
    """Whether Keras 3 is installed, without loading it."""
    return int(_installed_keras_version().partition(".")[0] or 0) >= 3 and importlib.util.find_spec("keras") is not None


def require_keras_3() -> None:
    """Raise an error with the installation command if Keras 3 is not installed. Keras is not imported.

    Raises:
        LearningUnavailableError: Keras 3 is not installed.
    """
    if not has_keras_3():
        instead = _installed_keras_version()
        raise LearningUnavailableError(
            "Keras 3 is not installed here" + (f", but Keras {instead}." if instead else "."),
            remedy=f"Install it, with a backend: {package_command('keras>=3.9', 'jax')}; then set KERAS_BACKEND=jax.",
        )


def _installed_keras_version() -> str:
    try:
        return version("keras")
    except PackageNotFoundError:
        return ""


@cache
def keras_3() -> Any:
    """Import Keras 3 with its backend.

    Raises:
        LearningUnavailableError: Keras 3 or its backend is not installed.
    """
    require_keras_3()
    try:
        import keras
    except Exception as error:  # The error of protobuf is no ImportError.
        if problem := protobuf_problem():
            remedy = f"Run {install_command(TENSORFLOW)}"
            raise LearningUnavailableError(f"Keras 3 cannot be imported: {problem}", remedy=remedy) from error
        if not isinstance(error, ImportError):
            raise
        raise LearningUnavailableError(  # The backend that KERAS_BACKEND names is missing.
            f"Keras 3 has no backend here: {error}",
            remedy=f"Install one, and name it in KERAS_BACKEND: {package_command('jax')}; KERAS_BACKEND=jax.",
        ) from error
    return keras


def build_keras_3_model(architecture: str, weights: ModelBlob | None = None) -> Any:
    """Build a Keras 3 model from a task's architecture, without importing or running anything that it names.

    Args:
        architecture: The task's architecture as JSON.
        weights: Initial weights; None to use the layers' initialisers.

    Raises:
        ModelError: The architecture is refused, or the weights do not belong to it.
    """
    check_architecture(architecture)
    text, expected = as_keras_3(architecture), None if weights is None else list(weights.tensors.shapes)
    try:
        with _building, nullcontext() if expected is None else _only_weight_shapes(expected):
            own = {HARD_SIGMOID["config"]: hard_sigmoid_2}
            model = keras_3().models.model_from_json(text, custom_objects=own)
    except ModelError:
        raise
    except Exception as error:  # Keras raises whatever its layers do
        raise ModelError(f"Keras 3 cannot build the architecture: {error}", code="FL-MODEL-SHAPE") from error
    if expected is not None and [tuple(variable.shape) for variable in model.weights] != expected:
        raise ModelError("the architecture has weights of other shapes than the tensors", code="FL-MODEL-SHAPE")
    for layer in _layers(model):
        kind = type(layer).__name__
        if kind in LAYERS - {"Embedding"}:  # Embedding creates masks itself.
            layer.supports_masking = kind in MASK_PROPAGATING_LAYERS
    if weights is not None:
        model.set_weights(loadable_arrays(weights.tensors))
    return model


def hard_sigmoid_2(x: Any) -> Any:
    """Return clip(0.2 * x + 0.5, 0, 1), the `hard_sigmoid` activation as Keras 2.14 defines it."""
    return keras_3().ops.clip(x * 0.2 + 0.5, 0, 1)


def _layers(model: Any) -> Iterator[Any]:
    for layer in model.layers:
        yield layer
        if hasattr(layer, "layers"):
            yield from _layers(layer)


@contextmanager
def _only_weight_shapes(shapes: Iterable[tuple[int, ...]]) -> Iterator[None]:
    """Make Keras raise ModelError in the `with` block if this thread creates a weight whose shape is not in `shapes`.

    This stops an architecture from another organisation from allocating far more memory than the task's weights take.
    Each shape may be used three times, because Keras 3 creates some weights of wrapped layers more than once.
    """
    layer, left, mine = keras_3().layers.Layer, Counter([*shapes] * 3), threading.get_ident()
    make = layer.add_weight

    def guarded(self: Any, shape: Any = None, *others: Any, **options: Any) -> Any:
        if threading.get_ident() == mine and shape:
            known = tuple(shape)
            if not left[known]:
                raise ModelError(f"no weight has the shape {list(known)}", code="FL-MODEL-SHAPE")
            left[known] -= 1
        return make(self, shape, *others, **options)

    layer.add_weight = guarded
    try:
        yield
    finally:
        layer.add_weight = make
