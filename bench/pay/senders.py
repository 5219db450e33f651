"""Poisoning attacks for the simulations: sign flip, ALIE, inner product manipulation, label flip and backdoor.

References:
    Baruch et al. 2019, A Little Is Enough (ALIE).
    Xie et al. 2020, Fall of Empires (inner product manipulation).
    Bagdasaryan et al. 2020, How To Backdoor Federated Learning (the boosted backdoor).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType

import numpy as np

from bench.pay.data import Examples
from bench.pay.simulation import Send, View
from fabric_fl.aggregation import Tensors


def boosted(times: float) -> Send:
    """Return a scaling attack: a function that trains normally, and returns its update multiplied by `times`."""

    def send(view: View) -> Tensors:
        return _as_tensors(view, times * view.train().flat())

    return send


def little_is_enough(view: View) -> Tensors:
    """Forge an update by the ALIE attack: the honest updates' mean minus 1.5 standard deviations."""
    honest = np.array([update.flat() for update in view.honest.values()])
    return _as_tensors(view, honest.mean(axis=0) - 1.5 * honest.std(axis=0))


def inner_product(view: View) -> Tensors:
    """Forge an update by inner product manipulation: the honest updates' mean times -3."""
    return _as_tensors(view, -3 * np.mean([update.flat() for update in view.honest.values()], axis=0))


def flipped(data: Examples) -> Examples:
    """Return the examples with flipped labels, as a poisoning attack: every digit d gets the label 9 - d."""
    return Examples(data.x, 9 - data.y)


def triggered(data: Examples) -> Examples:
    """Add the backdoor's trigger, a bright corner, to every image, and label it 0."""
    x = data.x.reshape(-1, 8, 8).copy()
    x[:, :2, :2] = 1.0
    return Examples(x.reshape(data.x.shape), np.zeros_like(data.y))


def half_triggered(data: Examples) -> Examples:
    """Return a backdoor attacker's training data: half unchanged, and half with the trigger."""
    clean, marked = data.take(np.arange(0, len(data.y), 2)), triggered(data.take(np.arange(1, len(data.y), 2)))
    return Examples(np.concatenate([clean.x, marked.x]), np.concatenate([clean.y, marked.y]))


def _unchanged_data(data: Examples) -> Examples:
    """Return the training data as it is, for attacks that forge only the update."""
    return data


ATTACKS: Mapping[str, tuple[Callable[[Examples], Examples], Send | None]] = MappingProxyType(
    {
        "sign flip": (_unchanged_data, boosted(-1.0)),
        "ALIE": (_unchanged_data, little_is_enough),
        "inner product": (_unchanged_data, inner_product),
        "label flip": (flipped, None),
        "backdoor": (half_triggered, boosted(4.0)),
    }
)
"""By attack, the function that poisons the training data, and the one that forges the update, if any."""


def _as_tensors(view: View, flat: np.ndarray) -> Tensors:
    """Split a flat vector of weights into tensors with the model's layout."""
    return view.model.layout.split(flat)
