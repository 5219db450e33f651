"""How a run differs from the same app under Flower: reported when it shows, and again in the result."""

from __future__ import annotations

import logging
import zlib
from contextlib import suppress
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any, Self

from fabric_fl.notices import warn
from fabric_fl.sdk.result import Result
from hlf.osutil.atomic_write import PRIVATE, write_atomically

logger = logging.getLogger(__name__)


def log_difference(sentence: str) -> None:
    """Warn that a run differs from the app's under Flower."""
    warn(logger, "FL-WARN-FLOWER-DIFFERS", "this differs from Flower: %s", sentence)


@dataclass(frozen=True, repr=False)
class AppResult(Result):
    """The `Result` of a Flower App.

    Attributes:
        differences: Sentences that say how this run differs from the app's under Flower; empty if none was found.
        flower_history: The `History` of a classic app, as `start_simulation` returns it; None for the Message API.
    """

    differences: tuple[str, ...] = ()
    flower_history: Any = field(default=None, compare=False)

    @classmethod
    def of(cls, result: Result, differences: tuple[str, ...], flower_history: Any) -> Self:
        """Return a task's result with what its app adds."""
        common = {each.name: getattr(result, each.name) for each in fields(result)}
        return cls(**common, differences=differences, flower_history=flower_history)

    def __getstate__(self) -> dict[str, Any]:
        return super().__getstate__() | {"differences": self.differences, "flower_history": self.flower_history}

    def __repr__(self) -> str:
        shown = super().__repr__()
        return f"{shown[:-1]}, differences={len(self.differences)})" if self.differences else shown


@dataclass(frozen=True)
class Notices:
    """The warnings of one run. They are kept in files, so that all of its processes share them.

    Attributes:
        temporary: A folder that lasts for this run.
        lasting: A folder for the differences, which concern committed models and so outlast a restart.
    """

    temporary: Path
    lasting: Path

    def warn(self, code: str, sentence: str) -> None:
        """Log a warning, unless this run has already logged it."""
        if self._is_new(str(zlib.crc32(sentence.encode()))):
            warn(logger, code, sentence)

    def report(self, kind: str, sentence: str) -> None:
        """Log a difference from Flower, once for each kind in a run, and keep the task's first one for the result."""
        if self._is_new(kind):
            log_difference(sentence)
            if not (file := self.lasting / f"{kind}.txt").exists():
                self.lasting.mkdir(parents=True, exist_ok=True)
                write_atomically(file, sentence, mode=PRIVATE, durable=True)

    def differences(self) -> tuple[str, ...]:
        """Return the differences that this run and earlier ones have reported."""
        return tuple(file.read_text(encoding="utf-8") for file in sorted(self.lasting.glob("*.txt")))

    def _is_new(self, name: str) -> bool:
        with suppress(FileExistsError):
            (self.temporary / f"warned-{name}").touch(exist_ok=False)
            return True
        return False
