"""`Callback`: marks a function that must run in this process, even if the object that holds it moves to a worker."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, eq=False)
class Callback:
    """A function whose copy in a worker process calls the original, for as long as this object exists.

    Attributes:
        function: The function. It must not call that worker.
        is_awaited: Whether the worker waits for the result. Otherwise it gets None at once.
    """

    function: Callable[..., Any]
    is_awaited: bool = True

    def __call__(self, *arguments: Any) -> Any:
        return self.function(*arguments)
