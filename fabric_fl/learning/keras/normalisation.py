"""Recognise the Keras `Normalization` layers that `adapt` has filled with the means and variances of records."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import numpy as np

from fabric_fl.learning.nested_arrays.convert import as_array

_TYPED_DIGITS = 6  # Published constants, such as 123.675, have at most so many significant digits.


def adapted_layers(layers: Iterable[Any]) -> list[Any]:
    """Return the adapted `Normalization` layers. Constants that were passed, or loaded as ImageNet's, do not count."""
    return [layer for layer in layers if type(layer).__name__ == "Normalization" and _is_adapted(layer)]


def doubtful_layers(layers: Iterable[Any]) -> list[Any]:
    """Return the `Normalization` layers whose weights look computed, although nothing shows a call of `adapt`."""
    normalisations = (layer for layer in layers if type(layer).__name__ == "Normalization" and layer.weights)
    return [layer for layer in normalisations if not _is_adapted(layer) and are_computed(*layer.get_weights()[:2])]


def doubt_about(layers: str) -> str:
    """Return the warning about layers whose constants may come from the creator's records."""
    return (
        f"All members can read the means and variances in {layers}. If they come from your own records, use agreed "
        "constants or the figures of `column_statistics` instead."
    )


def _is_adapted(layer: Any) -> bool:
    if not layer.weights:  # It has got `mean` and `variance` as arguments.
        return False
    mean, variance, *count = map(as_array, layer.weights)
    if hasattr(layer, "is_adapted"):
        return bool(layer.is_adapted or np.any(count))
    # Keras 3 neither counts the records nor notes the call. But `adapt` builds the layer for its number of records.
    records = layer._build_input_shape[0]
    batch_sizes = {tensor.shape[0] for node in layer._inbound_nodes for tensor in node.input_tensors}
    return bool(batch_sizes) and records not in (None, *batch_sizes) and are_computed(mean, variance)


def are_computed(mean: Any, variance: Any) -> bool:
    """Return whether a mean or variance has digits that no short decimal, or its square, gives in float32."""
    means, variances = (np.ravel(each).astype(np.float32) for each in (mean, variance))
    squares = _shortened(np.sqrt(np.abs(variances))) ** 2
    is_square = np.abs(squares - variances) <= 2 * np.spacing(variances)
    return bool((_shortened(means) != means).any() or ((_shortened(variances) != variances) & ~is_square).any())


def _shortened(values: Any) -> Any:
    return np.array([f"{value:.{_TYPED_DIGITS}g}" for value in values.tolist()], np.float64).astype(np.float32)
