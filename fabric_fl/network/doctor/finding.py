"""`Finding`: a problem that `fabric-fl doctor` reports, with its remedy."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Finding:
    """A problem, and the remedy: one sentence each."""

    problem: str
    remedy: str


@dataclass(frozen=True)
class Weakness(Finding):
    """A finding that does not keep the network from working, and is reported as a warning."""
