"""What a job said when it ended, for whoever looks after it: `read_exit_status.json` in the task's private folder.

A job that is killed says nothing, and may simply be started again.
"""

from __future__ import annotations

import datetime
import json
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from fabric_fl.errors import FabricFLError
from hlf.osutil.atomic_write import PRIVATE, write_whole

_FILE = "said.json"
_PEOPLES = ("FL-APPROVAL-", "FL-DATA-", "FL-MASK-SHOWN", "FL-PLAN-", "FL-PRIVACY-")


@dataclass(frozen=True)
class ExitStatus:
    """How a job ended.

    Attributes:
        code: Of the error; "" where the task has ended well.
        message: What went wrong.
        remedy: What to do about it.
        at: When, in UTC.
    """

    code: str
    message: str
    remedy: str
    at: str

    @property
    def is_for_people(self) -> bool:
        """Return whether only people can end it, so that the same would be said again and again."""
        return self.code.startswith(_PEOPLES)


@contextmanager
def last_word(private: Path, task: str) -> Iterator[None]:
    """Write down how the block ends. Whoever enters it has the task for itself, see `only_job`."""
    forget(private, task)
    file = private / task / _FILE
    try:
        yield
    except FabricFLError as error:
        _write(file, error.code, error.message, error.remedy)
        raise
    _write(file)


def read_exit_status(private: Path, task: str) -> ExitStatus | None:
    """Return how the last job for a task ended; None where it was killed or still runs, or there was none."""
    with suppress(OSError, ValueError, TypeError):
        return ExitStatus(**json.loads((private / task / _FILE).read_text(encoding="utf-8")))
    return None


def forget(private: Path, task: str) -> None:
    """Remove what the last job for a task said."""
    (private / task / _FILE).unlink(missing_ok=True)


def _write(file: Path, code: str = "", message: str = "", remedy: str = "") -> None:
    now = datetime.datetime.now(datetime.UTC)
    word = ExitStatus(code, message, remedy, f"{now:%Y-%m-%d %H:%M}")
    with suppress(OSError):  # the error itself is what counts
        write_whole(file, json.dumps(asdict(word), ensure_ascii=False), mode=PRIVATE)
