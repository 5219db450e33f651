"""Data classes for the inputs and the result of aggregating a round, and the file header that each update must have."""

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
    """A revealed update: its digest, size and weight from the ledger, and the local path of its blob.

    Attributes:
        path: The blob's file, or None if it was not fetched because its size is invalid.
        verified: The file's fingerprint when its digest was verified. While it matches, the file is not hashed again.
        copy: Where to copy the file while it is read, if `path` is in another organisation's store. The copy appears
            only after its digest is verified.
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
    """All inputs that determine the next model. Two validators with equal inputs get equal results.

    Attributes:
        base: Digest of the model that the updates were trained from, as the round's record states it.
        model: The last committed model, or the initial one.
        state: The last committed server state; None before the first commit, when the state is derived from `model`.
        f: Fraction bits of the quantisation.
        bound: The largest magnitude of a quantised value.
        server: Specification of the task's server optimiser; see `server_step`.
        rule: Specification of the task's aggregation rule; see `robust_rule`.
        groups: In a masked round, each group's members and their weights. Only complete groups are summed.
        pieces: In a linked analysis, the length of each secret share, by participant and name; see secret_shares.py.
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
        """Return the metadata that this update's file must contain."""
        salt = ANY_SALT if self.is_salted else None
        return UpdateHeader(self.task, self.round, update.participant, self.base, update.num_examples, self.f, salt)

    def pieces_layout(self, participant: str) -> Layout:
        """Return the names and shapes of the secret shares that a participant sends in vertical federated learning."""
        return layout_of(self.pieces[participant])

    def file_header(self, update: UpdateInput, layout: Layout) -> Header | None:
        """Return the header that this update's file must have; None if its number of examples is not allowed."""
        admitted = 1 <= update.num_examples <= self.max_examples
        return header_of(self.header(update), layout, self.bound, self.groups) if admitted else None

    def rows(self, updates: Sequence[UpdateInput]) -> tuple[tuple[UpdateInput, ...], ...]:
        """Return the round's summands: single updates, or complete groups of updates in a masked round."""
        return summands(updates, self.groups)


def summands(
    updates: Sequence[UpdateInput], groups: Sequence[Mapping[str, int]] = ()
) -> tuple[tuple[UpdateInput, ...], ...]:
    """Group updates into the terms of a round's sum: one tuple per update, or per complete masking group."""
    if not groups:
        return tuple((update,) for update in updates)
    by_participant = {update.participant: update for update in updates}
    complete_groups = (sorted(group) for group in groups if all(member in by_participant for member in group))
    return tuple(
        sorted((tuple(by_participant[member] for member in group) for group in complete_groups), key=_first_participant)
    )


def layout_of(pieces: Mapping[str, int]) -> Layout:
    """Return the tensor names and shapes of an update file that holds secret shares with these names and lengths."""
    return Layout(numbered(pieces), tuple((size,) for size in pieces.values()))


def expected_header(task: Task, round_: Round, participant: str, num_examples: int) -> UpdateHeader:
    """Return the metadata that a participant's update must contain, according to the ledger's records."""
    salt = None if round_.sending is None else ANY_SALT
    return UpdateHeader(task.id, round_.number, participant, round_.base, num_examples, task.quantisation.f, salt)


def header_of(
    header: UpdateHeader,
    layout: Layout,
    bound: int,
    groups: Sequence[Mapping[str, int]] = (),
    pieces: Mapping[str, Mapping[str, int]] = MappingProxyType({}),
) -> Header | None:
    """Return the file header that an update must have in a plain, masked or linked round; None if none is valid.

    Args:
        header: The update's public metadata.
        layout: Names and shapes of the model's tensors.
        bound: The task's largest allowed magnitude of a quantised value.
        groups: In a masked round, each group's members and their weights.
        pieces: In a linked analysis, the length of each secret share, by participant and name.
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


def _first_participant(row: tuple[UpdateInput, ...]) -> str:
    """Return the MSP ID of the author of a masking group's first update, as a sort key."""
    return row[0].participant


@dataclass(frozen=True)
class AggregationResult:
    """The outcome of a round as one validator computed it.

    Attributes:
        aggregate: The digest of the summed updates (A). Knowing this digest proves that a validator computed the sum,
            so it stays secret until the round is committed.
        included: Participants whose updates were summed, sorted.
        refused: The rejection code of each excluded update, by participant.
        result: The result digest, on which a quorum of validators must agree.
        num_examples: Total number of examples of the included updates.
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
        """The entries of `refused` that are the participant's fault, that is, whose code is not in `BLAMELESS`."""
        return {who: code for who, code in self.refused.items() if code not in BLAMELESS}

    def proof(self, task: str, round: int, attempt: int, organisation: str) -> str:  # noqa: A002 - the protocol's word
        """Return a hash that proves that this organisation computed the sum, without revealing the sum's digest."""
        return hashes.proof(task, round, attempt, organisation, self.aggregate)
