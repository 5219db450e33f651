"""Read and change the attributes of a strategy of either API, and of those that it wraps."""

from __future__ import annotations

from typing import Any

import numpy as np
from flwr.app import ArrayRecord
from flwr.common import Parameters
from flwr.server.strategy import Strategy as ClassicStrategy
from flwr.serverapp.strategy import Strategy

from fabric_fl.flower.messages import parameters_of

_CLASSIC_NAMES = {
    "aggregate_train": "aggregate_fit",
    "fraction_train": "fraction_fit",
    "min_available_nodes": "min_available_clients",
    "min_evaluate_nodes": "min_evaluate_clients",
    "min_train_nodes": "min_fit_clients",
    "num_malicious_nodes": "num_malicious_clients",
}


def parts_of(strategy: Any) -> list[Any]:
    """Return a strategy, and then those that it wraps."""
    inner = [value for value in vars(strategy).values() if isinstance(value, Strategy | ClassicStrategy)]
    return [strategy, *(part for wrapped in inner for part in parts_of(wrapped))]


def written(strategy: Strategy) -> Any:
    """Return the strategy that the app has built: a classic one, and not its adapter."""
    return next(part for part in parts_of(strategy) if not type(part).__module__.startswith("fabric_fl."))


def name_of(strategy: Strategy) -> str:
    """Return the name of the app's strategy."""
    return type(written(strategy)).__name__


def term_of(strategy: Strategy, name: str) -> str:
    """Return what the strategy's API calls a setting or a method of the Message API."""
    return _CLASSIC_NAMES.get(name, name) if isinstance(written(strategy), ClassicStrategy) else name


def setting_of(strategy: Strategy, name: str, default: Any = None) -> Any:
    """Return an attribute of a strategy, or of one that it wraps, by its name in the Message API."""
    name = term_of(strategy, name)
    return next((getattr(part, name) for part in parts_of(strategy) if hasattr(part, name)), default)


def count_key_of(strategy: Strategy) -> str:
    """Return the name of the metric by which a strategy weights a reply."""
    return str(setting_of(strategy, "weighted_by_key", "num-examples"))


def numbers_of(strategy: Strategy) -> list[Any]:
    """Return the classes' names and the numerical attributes of a strategy, and of those that it wraps."""
    return [
        (type(part).__name__, {name: value for name, value in vars(part).items() if isinstance(value, int | float)})
        for part in parts_of(strategy)
    ]


def replace_model(strategy: Strategy, old: ArrayRecord, new: ArrayRecord) -> None:
    """Replace the copies of a model in a strategy's attributes. Classic strategies with a server step start there."""
    for attributes in (vars(part) for part in parts_of(strategy) if isinstance(part, ClassicStrategy)):
        for name, value in attributes.items():
            if isinstance(value, Parameters) and value.tensors == parameters_of(old).tensors:
                attributes[name] = parameters_of(new)
            elif isinstance(value, list) and _are_arrays_of(value, old):
                attributes[name] = new.to_numpy_ndarrays()


def _are_arrays_of(values: list[Any], model: ArrayRecord) -> bool:
    return len(values) == len(model) and all(
        isinstance(value, np.ndarray) and np.array_equal(value, array.numpy())
        for value, array in zip(values, model.values(), strict=True)
    )
