"""Copy the libraries' global settings that decide what a model computes, from the user's process to a worker.

A worker imports the libraries anew and never runs the user's script, so it would otherwise have their defaults.
"""

from __future__ import annotations

import os
import sys
import warnings
from collections.abc import Callable, Mapping
from contextlib import suppress
from importlib import import_module
from operator import attrgetter
from typing import Any, NamedTuple


class _Setting(NamedTuple):
    """A setting's default, and the functions that read and change it. Both get the library's module."""

    default: object
    read: Callable[[Any], object]
    write: Callable[[Any, Any], object]


def _functions(default: object, read: str, write: str) -> _Setting:
    return _Setting(
        default, lambda module: attrgetter(read)(module)(), lambda module, to: attrgetter(write)(module)(to)
    )


def _keras_policy(keras: Any) -> str | None:
    """Return the name of the policy for mixed precision; None if it only follows `floatx`."""
    name = str(keras.mixed_precision.global_policy().name)
    return None if name == keras.backend.floatx() else name


def _jax_option(name: str, default: object) -> _Setting:
    return _Setting(default, lambda jax: getattr(jax.config, name), lambda jax, to: jax.config.update(name, to))


def _gpus(tf: Any) -> dict[str, bool] | None:
    """Return the GPUs that TensorFlow may use, and whether their memory grows; None if nothing was set."""
    usable = {
        gpu.name: bool(tf.config.experimental.get_memory_growth(gpu)) for gpu in tf.config.get_visible_devices("GPU")
    }
    return usable if len(usable) < len(tf.config.list_physical_devices("GPU")) or any(usable.values()) else None


def _use_gpus(tf: Any, usable: Mapping[str, bool] | None) -> None:
    gpus = [gpu for gpu in tf.config.list_physical_devices("GPU") if usable is None or gpu.name in usable]
    tf.config.set_visible_devices(gpus, "GPU")
    for gpu in gpus:
        tf.config.experimental.set_memory_growth(gpu, usable is not None and usable[gpu.name])


_KERAS = {
    "image format": _functions("channels_last", "backend.image_data_format", "backend.set_image_data_format"),
    "type": _functions("float32", "backend.floatx", "backend.set_floatx"),
    "epsilon": _functions(1e-7, "backend.epsilon", "backend.set_epsilon"),
    "policy": _Setting(
        None, _keras_policy, lambda keras, to: keras.mixed_precision.set_global_policy(to or keras.backend.floatx())
    ),
}
_SETTINGS: Mapping[str, Mapping[str, _Setting]] = {
    "tensorflow": {
        "GPUs": _Setting(None, _gpus, _use_gpus),
        "eager functions": _functions(False, "config.functions_run_eagerly", "config.run_functions_eagerly"),
        "TensorFloat-32": _functions(
            True,
            "config.experimental.tensor_float_32_execution_enabled",
            "config.experimental.enable_tensor_float_32_execution",
        ),
    },
    "keras": _KERAS,
    "tf_keras": _KERAS,
    "torch": {
        "type": _Setting(
            "float32",
            lambda torch: str(torch.get_default_dtype()).removeprefix("torch."),
            lambda torch, to: torch.set_default_dtype(getattr(torch, to)),
        ),
        "precision": _functions("highest", "get_float32_matmul_precision", "set_float32_matmul_precision"),
        "TensorFloat-32": _Setting(
            True,
            lambda torch: torch.backends.cudnn.allow_tf32,
            lambda torch, to: setattr(torch.backends.cudnn, "allow_tf32", to),
        ),
    },
    "jax": {
        "64 bits": _jax_option("jax_enable_x64", False),
        "precision": _jax_option("jax_default_matmul_precision", None),
    },
}
_applied: dict[tuple[str, str], object] = {}
"""In a worker, the parent's last values. What the user's code has set there stays until these change."""


class Settings:
    """Applies this process's settings and environment variables in the process that unpickles it."""

    def __reduce__(self) -> tuple[Any, ...]:
        values = {}
        for library, settings in _SETTINGS.items():
            for name, setting in settings.items() if library in sys.modules else ():
                # A version may lack a setting, and PyTorch rejects old getters after some of its newer setters.
                with suppress(AttributeError, RuntimeError):
                    values[library, name] = setting.read(sys.modules[library])
        return _apply, (dict(os.environ), values)


def _apply(environment: Mapping[str, str], values: Mapping[tuple[str, str], object]) -> None:
    os.environ.update(environment)
    for (library, name), value in values.items():
        setting = _SETTINGS[library][name]
        if value != _applied.get((library, name), setting.default):
            with warnings.catch_warnings(action="ignore"):  # The parent's own import has shown them.
                module = import_module(library)
            setting.write(module, value)
            _applied[library, name] = value
