"""Keep a validator's waits in its private folder, so that its next job goes on counting.

Only seconds in which a job has watched count. So no clocks are compared, and a pause of all members costs nobody a
round.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from hlf.osutil import scheduler
from hlf.osutil.json_files import read_cache, write_json

PATTERN = "waits-*.json"


@dataclass(frozen=True)
class Watched:
    """What a job has watched. Waits are named by the `repr` of their phase.

    Attributes:
        seconds: How long each wait has lasted.
        renewals: How often each wait has begun again, because an awaited member's job had restarted, too.
        signs: Each organisation's newest sign of life as hex digits, and for how many seconds it has stayed the same.
    """

    seconds: dict[str, float] = field(default_factory=dict)
    renewals: dict[str, int] = field(default_factory=dict)
    signs: Mapping[str, tuple[str, float]] = field(default_factory=dict)

    @classmethod
    def from_json(cls, value: Any) -> Watched:
        """Parse a stored file, and raise an error that `read_cache` expects if it has another form."""
        signs = {
            msp_id: (bytes.fromhex(sign).hex(), float(age)) for msp_id, (sign, age) in dict(value["signs"]).items()
        }
        seconds = {phase: float(count) for phase, count in dict(value["seconds"]).items()}
        return cls(seconds, {phase: int(count) for phase, count in dict(value["renewals"]).items()}, signs)


class StoredWaits:
    """The file with one role's waits. It is a cache: without it, the waits start again.

    Attributes:
        earlier: What the last job has stored.
    """

    def __init__(self, folder: Path, role: str) -> None:
        self._file, self._saved_at = folder / PATTERN.replace("*", role), -math.inf
        self.earlier = read_cache(self._file, Watched.from_json, Watched())

    def is_due(self, waited_s: float, interval_s: float) -> bool:
        """Return whether it is time to save. A short wait writes nothing."""
        return min(waited_s, scheduler.monotonic() - self._saved_at) >= interval_s

    def save(self, watched: Watched) -> None:
        """Replace the file."""
        self._saved_at = scheduler.monotonic()
        with suppress(OSError):  # The job reports a full disk when it needs to write.
            write_json(self._file, asdict(watched))


def forget_waits(folder: Path) -> None:
    """Delete the stored waits in an ended task's private folder."""
    for file in folder.glob(PATTERN):
        with suppress(OSError):
            file.unlink()
