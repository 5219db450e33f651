"""What a program says while it runs: lines for people, or JSON for those who collect it."""

from __future__ import annotations

import json
import logging
from typing import Any

_FIELDS = ("task", "round", "function", "organisation", "transaction")
"""What a record may carry beside its text."""


class JSONFormatter(logging.Formatter):
    """Write each record as a JSON object on one line, with the task and round that it is about."""

    def format(self, record: logging.LogRecord) -> str:
        value: dict[str, Any] = {
            "time": self.formatTime(record, "%Y-%m-%dT%H:%M:%S%z"),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        value |= {name: said for name in _FIELDS if (said := getattr(record, name, None)) is not None}
        if record.exc_info:
            value["exception"] = self.formatException(record.exc_info)
        return json.dumps(value, ensure_ascii=False)


def configure(form: str, *, verbose: bool) -> None:
    """Send what is logged to stderr."""
    handler = logging.StreamHandler()
    text = logging.Formatter("%(asctime)s %(name)s %(levelname)s %(message)s")
    handler.setFormatter(JSONFormatter() if form == "json" else text)
    logging.basicConfig(level=logging.INFO if verbose else logging.WARNING, handlers=[handler])
