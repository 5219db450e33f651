"""Import PyTorch and PEFT on demand, with an installation hint if they are missing."""

from __future__ import annotations

import importlib.util
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import cache
from typing import TYPE_CHECKING, Any

from fabric_fl.learning.errors import LearningUnavailableError
from hlf.osutil.pip_hint import package_command


def require_torch() -> None:
    """Raise an error with the installation command if PyTorch is not installed. PyTorch is not imported.

    Raises:
        LearningUnavailableError: The library is not installed.
    """
    require_package("torch", "PyTorch")


@cache
def pytorch() -> Any:
    """Import PyTorch, which takes seconds, once. Use this module's `torch` instead, whose attributes mypy checks.

    Raises:
        LearningUnavailableError: The library is not installed.
    """
    require_torch()
    import torch

    return torch


class _LazyTorch:
    """A stand-in for the module `torch`, which imports PyTorch when an attribute is first read."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") and name != "__version__":  # Introspection tools probe such names.
            raise AttributeError(name)
        return getattr(pytorch(), name)


if TYPE_CHECKING:
    import torch as torch  # noqa: PLC0414 -- the alias exports the name
else:
    torch = _LazyTorch()


def function_mode(intercept: Callable[..., Any]) -> AbstractContextManager[Any]:
    """Return a context in which `intercept(function, args, kwargs)` makes each of this thread's calls of PyTorch."""
    methods = {"__torch_function__": lambda _mode, function, _types, *call: intercept(function, *call)}
    # The class is made here, because PyTorch is imported lazily.
    mode: AbstractContextManager[Any] = type("Mode", (torch.overrides.TorchFunctionMode,), methods)()
    return mode


@cache
def adapters() -> Any:
    """Import and return PEFT, the library that adds LoRA adapters to PyTorch modules.

    Raises:
        LearningUnavailableError: The library is not installed.
    """
    require_package("peft", "PEFT, which this task's adapters need,")
    import peft

    return peft


def require_package(module: str, name: str, *packages: str) -> None:
    """Raise LearningUnavailableError if a Python module is not installed, without importing it.

    Args:
        module: Name of the module to import.
        name: Name of the library in the error message.
        packages: What to install; the package that is named like the module unless given.

    Raises:
        LearningUnavailableError: The library is not installed.
    """
    if module not in sys.modules and importlib.util.find_spec(module) is None:
        raise LearningUnavailableError(
            f"{name} is not installed here.", remedy=f"Install it: {package_command(*(packages or (module,)))}"
        )
