"""Pass TensorFlow Federated's execution context, which belongs to one thread, on to another."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TypeVar

_Result = TypeVar("_Result")
_STACK = "tensorflow_federated.python.core.impl.context_stack.context_stack_impl"


def with_tff_context(function: Callable[[], _Result]) -> Callable[[], _Result]:
    """Return a function that runs with this thread's context in any thread. Nothing is imported or started."""
    stack = getattr(sys.modules.get(_STACK), "context_stack", None)
    if stack is None:
        return function
    context = stack.current

    def in_context() -> _Result:
        stack.set_default_context(context)  # As the default, it lets the user's code set another.
        return function()

    return in_context
