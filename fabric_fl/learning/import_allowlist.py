"""Which code may be imported to make a task's model: nothing, unless the organisation says so.

Tasks come from others. Whoever runs a command or a program names the code that it trusts, by whole names; a permission
never comes from a task file, the ledger or a page.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_names: ContextVar[frozenset[str]] = ContextVar("allowed", default=frozenset())


@contextmanager
def allowing(*names: str) -> Iterator[None]:
    """Allow factories such as `torchvision.models:resnet18` to be imported until the block ends, in this thread."""
    token = _names.set(_names.get() | set(names))
    try:
        yield
    finally:
        _names.reset(token)


def allowed(given: Collection[str] = ()) -> frozenset[str]:
    """Return the names that are allowed here, with those given, of which there may be a single one as text."""
    return _names.get() | frozenset((given,) if isinstance(given, str) else given)
