"""Report a user's `fit` that runs a frozen normalisation in training mode.

`train()` spares such a layer, but own code can still set its `training`, or ignore that. The layer then normalises by
each batch, and moves its statistics to match. Updates do not contain these, so the global model predicts with other
statistics than its trained layers have learnt with.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

from fabric_fl.learning.own_code.local_metrics import LocalMetrics
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)


def finding(organisation: str, array: str) -> str:
    """Return the sentence that says what an organisation's `fit` has done to the layer of this array."""
    layer = array.rpartition(".")[0] or array
    return (
        f"`fit` of {organisation} has run the frozen layer {layer!r} in training mode. Its new statistics are "
        "discarded, so the global model predicts with others than it was trained with, which can make it far worse."
    )


def advice(array: str) -> str:
    """Return both remedies for the layer of this array."""
    name = array.rpartition(".")[2]
    pattern = "*running_*" if name.startswith("running_") else f"*{name[:-1]}[uv]"
    return (
        "Do not set its `training` yourself, and let your own layer follow that attribute. Or let the creator send "
        f'its statistics, with `weights_of(model, send=["{pattern}"])`.'
    )


class FrozenStatisticsCheck:
    """Warns once, and records each round in which frozen statistics were put back."""

    def __init__(self) -> None:
        self._has_warned = False

    def note(self, arrays: Sequence[str], number: int, organisation: str, log: LocalMetrics | None) -> None:
        """Note the names of the arrays, if any, that `fit` has moved while it trained model `number`."""
        if not arrays:
            return
        if log is not None:
            log.note_frozen_statistics(number, arrays[0])
        if not self._has_warned:
            self._has_warned = True
            warn(logger, "FL-WARN-FROZEN-STATISTICS", "%s %s", finding(organisation, arrays[0]), advice(arrays[0]))
