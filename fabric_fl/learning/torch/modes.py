"""Distinguish the evaluation mode that a module's owner has chosen from the one that fabric-fl or a loader has set."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Any

from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

_KEPT = "_fabric_fl_kept_in_evaluation"
"""The attribute in which a module remembers its owner's modes after `eval()`. It also passes to the module's copies."""
_SWITCHED = "_fabric_fl_switched"
"""The attribute that marks a layer which we have switched. It stays with the layer inside another module."""


def in_evaluation(net: Any, kept: tuple[str, ...] = ()) -> Any:
    """Switch a module to evaluation mode, note that its owner has chosen that only for `kept`, and return it."""
    net.eval()
    vars(net)[_KEPT] = kept
    for name, layer in net.named_modules():
        vars(layer)[_SWITCHED] = name not in kept
    return net


def kept_in_evaluation(net: Any) -> tuple[str, ...]:
    """Return the names of the layers that a module's owner has put into evaluation mode, while the rest trains.

    `from_pretrained` returns every model in evaluation mode. So that is no choice if the model has weights to train,
    such as the adapters of `get_peft_model`.
    """
    if not net.training:
        return tuple(vars(net).get(_KEPT, ()))
    ours = _switched_layers(net)
    layers = {name: layer for name, layer in net.named_modules() if not layer.training and name not in ours}
    loaded = tuple(
        f"{name}."
        for name, layer in layers.items()
        if hasattr(type(layer), "from_pretrained") and any(weight.requires_grad for weight in layer.parameters())
    )
    return tuple(name for name in layers if not f"{name}.".startswith(loaded))


def warn_of_unclear_modes(net: Any) -> None:
    """Warn of dropout in an earlier result that is frozen inside a new module, and may be meant to evaluate."""
    layers, ours = dict(net.named_modules()), _switched_layers(net) if net.training else []
    is_frozen = not any(weight.requires_grad for name in ours for weight in layers[name].parameters(recurse=False))
    if is_frozen and (switched := [name for name in ours if _is_dropout(layers[name])]):
        warn(
            logger,
            "FL-WARN-LAYER-MODE",
            "The layers of an earlier result, such as %r, are in training mode during `fit`. To keep one in evaluation "
            "mode, call its `eval()` in `fit`.",
            switched[0],
        )


@contextmanager
def warning_of_stuck_statistics(net: Any, kept: Collection[str]) -> Iterator[None]:
    """Warn if a block trains the weights of a BatchNorm among the `kept` layers, but not its running statistics."""
    layers = dict(net.named_modules()) if kept else {}
    watched = {name: layers[name] for name in kept if _learns_statistics(layers.get(name))}
    before = {name: _weights_and_mean(layer) for name, layer in watched.items()}
    yield
    for name, layer in watched.items():
        (old_weights, old_mean), (weights, mean) = before[name], _weights_and_mean(layer)
        if weights != old_weights and mean == old_mean:
            warn(
                logger,
                "FL-WARN-LAYER-MODE",
                "The layer %r is in evaluation mode, so its weights are trained, but its running statistics stay as "
                "they are. If you have not chosen that, call your module's `train()` before you pass it.",
                name,
            )
            return


def _weights_and_mean(layer: Any) -> tuple[list[Any], list[Any]]:
    return [weight.tolist() for weight in layer.parameters()], layer.running_mean.tolist()


def _switched_layers(net: Any) -> list[str]:
    """Return the names of the layers that have our evaluation mode; none once the owner has called `train()`."""
    marked = {name: layer for name, layer in net.named_modules() if vars(layer).get(_SWITCHED)}
    return [] if any(layer.training for layer in marked.values()) else list(marked)


def _learns_statistics(layer: Any) -> bool:
    has_statistics = getattr(layer, "running_mean", None) is not None
    return has_statistics and any(weight.requires_grad for weight in layer.parameters())


def _is_dropout(layer: Any) -> bool:
    return "Dropout" in type(layer).__name__
