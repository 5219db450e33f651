"""Turn off tf.data's autotuning for the datasets that Keras makes of arrays, because it delays the end of `fit`.

At its end, `fit` wakes the autotuning thread and waits for it to stop. If all cores are busy, that thread can run
before its stop flag is set. It then goes back to sleep, for up to as long as `fit` has taken. These datasets only pick
rows from arrays, so there is nothing to tune, and their batches stay the same. The change also applies to `evaluate`
and `predict`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

_ADAPTERS = (
    ("keras.src.engine.data_adapter", "TensorLikeDataAdapter", "get_dataset"),
    ("keras.src.trainers.data_adapters.array_data_adapter", "ArrayDataAdapter", "get_tf_dataset"),
)
"""The private methods that return such a dataset in Keras 2 and 3. If a release lacks them, `fit` is only slower."""


def turn_off_autotuning() -> None:
    """Patch Keras for the rest of this process, if it is loaded. Further calls change nothing."""
    for module, name, method in _ADAPTERS:
        adapter = getattr(sys.modules.get(module), name, None)
        if (make := getattr(adapter, method, None)) is not None and make.__module__ != __name__:
            setattr(adapter, method, _without_autotuning(make))


def _without_autotuning(make: Callable[..., Any]) -> Callable[..., Any]:
    def dataset(*arguments: Any, **keywords: Any) -> Any:
        made = make(*arguments, **keywords)
        options = sys.modules["tensorflow"].data.Options()
        options.autotune.enabled = False
        return made.with_options(options)

    return dataset
