"""A trainer's data as the user gave them, by which a job recognises a revoked declaration."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, eq=False, repr=False)
class Sources:
    """The training data and the holdout, before they are read or converted. Each is None if it is not known."""

    data: Any = None
    holdout: Any = None

    def __reduce__(self) -> tuple[Any, ...]:
        return Sources, ()  # A trainer's copy in a worker needs no second copy of the data.
