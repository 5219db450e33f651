"""What goes into the sum of a round and what comes out of it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING

from fabric_fl.aggregation.codec import ANY_SALT, UpdateHeader, masked_header, masked_update_header, update_header
from fabric_fl.aggregation.files import BlobFile, Fingerprint
from fabric_fl.aggregation.header import Header
from fabric_fl.aggregation.masking.sums import scale_shift
from fabric_fl.aggregation.tensors import Layout, numbered
from fl_chaincode import hashes
from fl_chaincode.specification import BLAMELESS

if TYPE_CHECKING:
    from fl_chaincode.records import Round, Task


@dataclass(frozen=True)
class UpdateInput:
    """A reveal, and where its blob lies on this machine.

    Attributes:
        path: None when its size forbade fetching it.
        verified: The file's fingerprint when its digest was found right; then it is not taken again.
        copy: Where the file is copied to while it is read, because it is not ours. Nothing stands there before its
            digest was found right.
    """

    participant: str
    path: Path | None
    digest: str
    size: int
    num_examples: int
    verified: Fingerprint | None = field(default=None, compare=False)
    copy: Path | None = field(default=None, compare=False)


@dataclass(frozen=True)
class RoundInputs:
    """Everything that decides the next model. Two validators with equal inputs get equal results.

    Attributes:
        base: The digest that the updates were made from, as the round's record states it.
        model: The last committed model, or the initial one.
        state: The last committed server state; None before the first commit, when it is made from `model`.
        f: Fraction bits of the quantisation.
        bound: The largest magnitude of a quantised value.
        server: The task's server step.
        rule: How the task combines updates.
        groups: In a masked round, the weight of each member by group; a group is summed whole or not at all.
        pieces: In a linked analysis, how many numbers each update has, by name; see secret_shares.py.
        is_salted: Whether each update has a salt, as with `sending: sealed`.
    """

    task: str
    round: int
    attempt: int
    base: str
    model: BlobFile
    state: BlobFile | None
    updates: tuple[UpdateInput, ...]
    f: int
    bound: int
    max_examples: int
    server: Mapping[str, str]
    rule: Mapping[str, str | int] = field(default_factory=lambda: {"rule": "none"})
    groups: tuple[Mapping[str, int], ...] = ()
    pieces: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    is_salted: bool = False

    def header(self, update: UpdateInput) -> UpdateHeader:
        """Return what this update must say about itself."""
        salt = ANY_SALT if self.is_salted else None
        return UpdateHeader(self.task, self.round, update.participant, self.base, update.num_examples, self.f, salt)

    def pieces_layout(self, participant: str) -> Layout:
        """Return the layout of a participant's pieces."""
        return layout_of(self.pieces[participant])

    def file_header(self, update: UpdateInput, layout: Layout) -> Header | None:
        """Return the only header that this update's file can have; None if the round does not admit its weight."""
        admitted = 1 <= update.num_examples <= self.max_examples
        return header_of(self.header(update), layout, self.bound, self.groups) if admitted else None

    def rows(self, updates: Sequence[UpdateInput]) -> tuple[tuple[UpdateInput, ...], ...]:
        """Return what is summed: each update by itself, or in a masked round those of each complete group."""
        return summands(updates, self.groups)


def summands(
    updates: Sequence[UpdateInput], groups: Sequence[Mapping[str, int]] = ()
) -> tuple[tuple[UpdateInput, ...], ...]:
    """Each update by itself, or in a masked round those of each group of which none is missing."""
    if not groups:
        return tuple((update,) for update in updates)
    by_participant = {update.participant: update for update in updates}
    whole = (sorted(group) for group in groups if all(member in by_participant for member in group))
    return tuple(sorted((tuple(by_participant[member] for member in group) for group in whole), key=_first))


def layout_of(pieces: Mapping[str, int]) -> Layout:
    """Return the layout of an update that holds pieces of totals."""
    return Layout(numbered(pieces), tuple((size,) for size in pieces.values()))


def expected_header(task: Task, round_: Round, participant: str, num_examples: int) -> UpdateHeader:
    """Return what an update of a round must say about itself, by the ledger's records."""
    salt = None if round_.sending is None else ANY_SALT
    return UpdateHeader(task.id, round_.number, participant, round_.base, num_examples, task.quantisation.f, salt)


def header_of(
    header: UpdateHeader,
    layout: Layout,
    bound: int,
    groups: Sequence[Mapping[str, int]] = (),
    pieces: Mapping[str, Mapping[str, int]] = MappingProxyType({}),
) -> Header | None:
    """Return the only header that the file of an update with these facts can have, by what its round sums.

    Args:
        header: What is public about the update.
        layout: The model's.
        bound: Of the task.
        groups: As in `RoundInputs`.
        pieces: Likewise.
    """
    if pieces:
        known = header.participant in pieces
        return masked_update_header(header, layout_of(pieces[header.participant])) if known else None
    if not groups:
        return update_header(header, layout)
    for group in groups:
        if group.get(header.participant) == header.num_examples:
            return masked_header(header, scale_shift(sum(group.values()), bound), layout)
    return None


def _first(row: tuple[UpdateInput, ...]) -> str:
    return row[0].participant


@dataclass(frozen=True)
class AggregationResult:
    """The outcome of a round as one validator computed it.

    Attributes:
        aggregate: A, the digest of the sum. Whoever knows it can prove to have summed, so it stays here until Commit.
        included: Participants whose updates were summed, sorted.
        refused: Code by participant.
        result: What the quorum is on.
        num_examples: Of all included updates together.
    """

    aggregate: str
    included: tuple[str, ...]
    refused: Mapping[str, str]
    model: BlobFile
    state: BlobFile
    result: str
    num_examples: int

    @property
    def invalid(self) -> dict[str, str]:
        """Code by participant whose update is at fault; see `BLAMELESS` for the others."""
        return {who: code for who, code in self.refused.items() if code not in BLAMELESS}

    def proof(self, task: str, round: int, attempt: int, organisation: str) -> str:  # noqa: A002 - the protocol's word
        """Show that this organisation has summed the updates, without telling the sum."""
        return hashes.proof(task, round, attempt, organisation, self.aggregate)
