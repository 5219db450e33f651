"""The optimizers that a task may name for local training, with the settings and default values of each.

Names and defaults are TensorFlow Federated's. Trainers for other libraries translate them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from fabric_fl.learning.errors import ModelError

_ADAM = {"beta_1": 0.9, "beta_2": 0.999, "epsilon": 1e-7}
DEFAULTS: Mapping[str, Mapping[str, float]] = {
    "sgd": {},
    "sgdm": {"momentum": 0.9},
    "adam": _ADAM,
    "adamw": {**_ADAM, "weight_decay": 0.004},
    "adagrad": {"epsilon": 1e-7},
    "rmsprop": {"epsilon": 1e-7},
    "yogi": {**_ADAM, "epsilon": 1e-3},
}
"""The settings of each optimizer besides the learning rate, with the values that hold if the task gives none."""


def settings_of(optimizer: str, given: Iterable[tuple[str, str]] = ()) -> dict[str, float]:
    """Return all settings of an optimizer besides the learning rate.

    Args:
        optimizer: Its name in the task.
        given: The settings that the task gives, as pairs of a name and decimal text.

    Raises:
        ModelError: The task gives a setting that this optimizer does not have (FL-MODEL-OPTION).
    """
    settings = dict(DEFAULTS.get(optimizer, {}))
    for name, value in given:
        if name not in settings and optimizer in DEFAULTS:
            others = " or ".join(other for other, known in DEFAULTS.items() if name in known)
            raise ModelError(
                f"the optimizer {optimizer} has no {name}",
                code="FL-MODEL-OPTION",
                remedy=f"Leave out {name}, or choose the optimizer {others}.",
            )
        settings[name] = float(value)
    return settings
