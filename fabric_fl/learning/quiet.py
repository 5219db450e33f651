"""Hide what other libraries say about fabric-fl's own trial calls of a model, which its user cannot change."""

from __future__ import annotations

import logging
import threading
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

_LOGGERS = ("absl", "tensorflow")


class _InThread:
    """Selects the warnings of the thread that has created it, as a filter's pattern and as a logger's filter."""

    pattern = "(?!)"  # scikit-learn copies the filters to its workers by this, where it must match nothing.

    def __init__(self, beginning: str) -> None:
        self._thread, self._beginning = threading.get_ident(), beginning

    def match(self, message: str) -> bool:
        return threading.get_ident() == self._thread and message.startswith(self._beginning)

    def filter(self, record: logging.LogRecord) -> bool:
        return record.levelno > logging.WARNING or not self.match(str(record.msg))


@contextmanager
def quiet_libraries(beginning: str = "") -> Iterator[None]:
    """Hide this thread's warnings in a block, also those of TensorFlow's loggers, if they have this beginning.

    `warnings.catch_warnings` would also hide other threads' warnings, and undo the filters that these set meanwhile.
    """
    own = _InThread(beginning)
    filters: Any = warnings.filters
    entry = ("ignore", own, Warning, None, 0)
    filters.insert(0, entry)
    loggers = [logging.getLogger(name) for name in _LOGGERS if name in logging.root.manager.loggerDict]
    for logger in loggers:
        logger.addFilter(own)
    try:
        yield
    finally:
        for logger in loggers:
            logger.removeFilter(own)
        for each in (filters, warnings.filters):
            with suppress(ValueError):
                each.remove(entry)  # type: ignore[union-attr]
