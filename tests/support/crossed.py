"""Cross-industry analyses in memory: four seats, their tables, and what each exchange has brought."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from fabric_fl.aggregation.masking.keys import MaskingKey
from fabric_fl.analyses.linked.mpc import Exchange, Received, writers
from fabric_fl.analyses.linked.party import HolderInput, LinkedPlan, Party, PartyOutcome, PartyRound

OPENED = "5e" * 32
NAMES = ("OrgA", "OrgB", "OrgC", "OrgD")
Change = Callable[[int, int, dict[str, bytes]], None]
"""Alters what a seat sends in an exchange."""


def keys(offset: int = 9) -> list[MaskingKey]:
    return [MaskingKey(hashlib.sha256(f"{offset} {seat}".encode()).digest()) for seat in range(4)]


@dataclass
class Meeting:
    """One round in memory.

    Attributes:
        plan: What all know.
        brought: By MSP id.
        messages: Bytes of every message, by exchange and name.
        read: By exchange and name, which seats have read a message.
    """

    plan: LinkedPlan
    brought: Mapping[str, HolderInput]
    keys: Sequence[MaskingKey] = field(default_factory=keys)
    messages: dict[int, dict[str, bytes]] = field(default_factory=dict)
    read: dict[tuple[int, str], set[int]] = field(default_factory=dict)

    def seat(self, me: int) -> Party:
        publics = {name: key.public for name, key in zip(NAMES, self.keys, strict=True) if name != NAMES[me]}
        seating = PartyRound("joint", 1, OPENED, NAMES, me)
        return Party(self.plan, seating, self.keys[me], publics, self.brought.get(NAMES[me]))

    def run(self) -> list[PartyOutcome]:
        """Run all four to the end."""
        steps = [self.seat(me).run() for me in range(4)]
        exchanges = [next(step) for step in steps]
        while True:
            received = self._meet(exchanges)
            following, outcomes = [], []
            for step, brought in zip(steps, received, strict=True):
                try:
                    following.append(step.send(brought))
                except StopIteration as end:
                    outcomes.append(end.value)
            if outcomes:
                assert len(outcomes) == 4
                return outcomes
            exchanges = following

    def _meet(self, exchanges: Sequence[Exchange]) -> Iterator[Received]:
        sent: dict[str, set[bytes]] = {}
        for me, exchange in enumerate(exchanges):
            for name, numbers in exchange.written.items():
                assert me in writers(name)
                sent.setdefault(name, set()).add(numbers.astype("<u8").tobytes())
            assert exchange.names == exchanges[0].names
        assert [name for name, versions in sent.items() if len(versions) > 1] == []
        assert sent.keys() == exchanges[0].names
        messages = {name: next(iter(versions)) for name, versions in sent.items()}
        self.messages[exchanges[0].number] = messages
        sizes = {name: len(message) for name, message in messages.items()}
        digests = {name: hashlib.sha256(message).hexdigest() for name, message in messages.items()}
        for me, exchange in enumerate(exchanges):
            for name in exchange.wanted:
                self.read.setdefault((exchange.number, name), set()).add(me)
            wanted = {name: np.frombuffer(messages[name], "<u8").astype(np.uint64) for name in exchange.wanted}
            yield Received(wanted, sizes, digests)


def brought(columns: Sequence[Any], people: Sequence[int], words: Callable[[int], Any] | None = None) -> HolderInput:
    """Return what a holder brings of these people, who are known by a number, and by a name in small letters."""
    made = words or (lambda person: [(str(person),), (f"name{person}", "1980-12-31")])
    chosen = np.stack([np.asarray(column)[list(people)] for column in columns]).astype(np.int64)
    return HolderInput([made(person) for person in people], chosen.view(np.uint64))


def totals(outcomes: Sequence[PartyOutcome]) -> dict[str, Any]:
    """Return what the published pieces add up to, by name, signed."""
    pieces = {name: piece for outcome in outcomes for name, piece in outcome.pieces.items()}
    opened: dict[str, Any] = {}
    for name, piece in pieces.items():
        total = name.partition(".")[0]
        opened[total] = opened[total] + piece if total in opened else piece
    return {name: total.view(np.int64) for name, total in opened.items()}
