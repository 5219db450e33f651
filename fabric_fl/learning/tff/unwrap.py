"""Extract the Keras model from TensorFlow Federated's wrappers. Only this module reads their private attributes."""

from __future__ import annotations

from typing import Any, NamedTuple

from fabric_fl.learning.errors import ModelError

_WHY = "a majority of organisations must recompute the aggregate bit for bit, so a task cannot carry code"
_FIELDS = (
    "The task's `server` field chooses the server step (FedAvg, FedAvgM, FedAdam, …), `aggregation` clipping and "
    "robust rules, `masking` secure aggregation and `privacy` differential privacy. See `fabric-fl docs tff`."
)


class Unwrapped(NamedTuple):
    """A user's model, with the loss and metrics from its TensorFlow Federated wrapper if it had one."""

    model: Any
    loss: Any = None
    metrics: tuple[Any, ...] = ()


def is_from(thing: Any, *packages: str) -> bool:
    """Return whether an object's class comes from one of these packages, without importing them."""
    return any(kind.__module__.partition(".")[0] in packages for kind in type(thing).__mro__)


def is_tensor(thing: Any) -> bool:
    """Return whether an object is a tensor or variable of TensorFlow, and not a function or schedule."""
    return is_from(thing, "tensorflow") and not callable(thing)


def unwrapped(model: Any) -> Unwrapped:
    """Return the underlying model, given a model, a function that builds one, or a result of TFF's `from_keras_model`.

    Raises:
        ModelError: The argument is another kind of TensorFlow Federated object, from which no architecture can be read.
    """
    if callable(model) and not is_from(model, "keras", "tf_keras", "torch", "tensorflow_federated"):
        model = model()
    if not is_from(model, "tensorflow_federated"):
        return Unwrapped(model)
    require_no_process(model, "the model")
    if not hasattr(model, "_keras_model"):
        raise ModelError(
            f"a {type(model).__name__} holds no Keras architecture, which a task needs",
            code="FL-MODEL-KIND",
            remedy="Pass the Keras model from which it was made, or the function that returns that model.",
        )
    if len(model._loss_fns) != 1:
        raise ModelError("a model must have one loss", code="FL-MODEL-OPTION", remedy="Build it with one output.")
    return Unwrapped(model._keras_model, model._loss_fns[0], tuple(model._metrics))


def require_no_process(thing: Any, what: str) -> None:
    """Raise ModelError if an argument is a TensorFlow Federated process or aggregator, which a task cannot hold.

    Args:
        thing: Any argument of a call.
        what: How the message refers to it.

    Raises:
        ModelError: `thing` is such a process or aggregator (FL-MODEL-UNSAFE).
    """
    names = " ".join(kind.__name__ for kind in type(thing).__mro__)
    if is_from(thing, "tensorflow_federated") and ("Process" in names or "AggregationFactory" in names):
        raise ModelError(f"{what} is a {type(thing).__name__}, but {_WHY}", code="FL-MODEL-UNSAFE", remedy=_FIELDS)
