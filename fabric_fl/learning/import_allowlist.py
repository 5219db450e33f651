"""The allowlist of model-building functions that tasks may import on this machine; it is empty by default.

Tasks come from other organisations, so the person who runs a command or program lists the trusted factories by their
full names. A permission never comes from a task file, the ledger or a web page.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_names: ContextVar[frozenset[str]] = ContextVar("allowed", default=frozenset())


@contextmanager
def allowing(*names: str) -> Iterator[None]:
    """Allow these model-building functions to be imported in this thread during the `with` block.

    A task may name such a function, for example `torchvision.models:resnet18`, but it is imported only if allowed.
    """
    token = _names.set(_names.get() | set(names))
    try:
        yield
    finally:
        _names.reset(token)


def allowed_factories(given: Collection[str] = ()) -> frozenset[str]:
    """Return the names of the model-building functions that may be imported now, plus those in `given`.

    `given` may be a single name.
    """
    return _names.get() | frozenset((given,) if isinstance(given, str) else given)
