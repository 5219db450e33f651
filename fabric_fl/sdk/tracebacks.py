"""Shorten the traceback of a rejection to the user's own line."""

from __future__ import annotations

import logging
import sys
import traceback
from contextlib import ContextDecorator
from types import TracebackType

from fabric_fl.errors import FabricFLError

logger = logging.getLogger(__name__)

_INTERNAL = frozenset({"fabric_fl", "fl_chaincode", "fl_device", "hlf", *sys.stdlib_module_names})


class ShortTraceback(ContextDecorator):
    """Removes fabric-fl's frames from an error that it has raised on purpose, unless the log level is DEBUG.

    The traceback stays whole if it passes through other code, such as the user's `fit`, and so does any other cause.
    """

    def __enter__(self) -> None:
        pass

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, frames: TracebackType | None
    ) -> None:
        while isinstance(error, FabricFLError) and not logger.isEnabledFor(logging.DEBUG):
            modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_tb(error.__traceback__))
            if all(module.partition(".")[0] in _INTERNAL for module in modules):
                error.__traceback__ = None
            error = error.__context__
