"""Add up the secret shares in a round of a linked analysis (vertical federated learning).

No party may see another's values, so each total is split into shares: random-looking numbers that add up to it modulo
2^64. The code calls them "pieces".

Each of the four parties sends one update. Every share is sent by two parties, so one party cannot falsify it: the two
copies must agree. The round's model stores the totals as base-256 digits, which float32 holds exactly.
docs/specification/crossing-protocol.md defines the totals; this module treats them as named arrays.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.codec import MaskedUpdateBlob, ModelBlob, StateBlob, decode_masked_update
from fabric_fl.aggregation.errors import HEADER, SIZE, AggregationError, BlobError
from fabric_fl.aggregation.files import BlobFile, read_verified, write
from fabric_fl.aggregation.inputs import AggregationResult, RoundInputs, UpdateInput
from fabric_fl.aggregation.tensors import Tensors
from fl_chaincode import hashes
from fl_chaincode.specification import GROUP_INCOMPLETE

DIFFERENT = "FL-EXCHANGE-DIFFERS"
"""Rejection code for the updates of two authors whose copies of a share differ."""
UInt64 = npt.NDArray[np.uint64]


def aggregate_shares(inputs: RoundInputs, directory: Path) -> AggregationResult:
    """Add up a round's secret shares, and write the model and state into `directory`.

    Raises:
        AggregationError: FL-AGGREGATE-UNAVAILABLE if files are missing or do not match their digests;
            FL-AGGREGATE-EMPTY if an update is missing or invalid.
    """
    updates = sorted(inputs.updates, key=lambda update: update.participant)
    refused: dict[str, str] = {}
    shares_by_author = {update.participant: _read_shares(inputs, update, refused) for update in updates}
    copies_by_name: dict[str, dict[str, UInt64]] = {}
    for participant, tensors in shares_by_author.items():
        for name, numbers in ({} if tensors is None else tensors).items():
            copies_by_name.setdefault(name, {})[participant] = numbers
    for copies in copies_by_name.values():
        first = next(iter(copies.values()))
        if any(not np.array_equal(first, other) for other in copies.values()):
            refused |= dict.fromkeys(copies, DIFFERENT)
    missing = [participant for participant in inputs.pieces if participant not in shares_by_author]
    if refused or missing:
        details = ", ".join(f"{who} {why}" for who, why in refused.items()) or f"{', '.join(missing)} missing"
        others = {participant: GROUP_INCOMPLETE for participant in shares_by_author if participant not in refused}
        raise AggregationError(
            f"the pieces of this round do not add up to a result ({details})",
            code="FL-AGGREGATE-EMPTY",
            refused=others | refused,
        )
    totals = _sum_shares({name: next(iter(copies.values())) for name, copies in copies_by_name.items()})
    digits = np.ascontiguousarray(totals.astype("<u8")).view(np.uint8)
    model = write(ModelBlob(Tensors.in_order([("sums", digits.astype(np.float32))])), directory / "model.safetensors")
    weights = Tensors.in_order([("sums", digits.astype(np.float64))])
    state = write(StateBlob({"w": weights}), directory / "state.safetensors")
    included = tuple(shares_by_author)
    result = hashes.result_digest(
        inputs.task, inputs.round, inputs.attempt, inputs.base, included, {}, model.digest, state.digest
    )
    aggregate = hashes.aggregate_digest(totals.astype("<u8").tobytes())
    return AggregationResult(aggregate, included, {}, model, state, result, sum(each.num_examples for each in updates))


def _read_shares(inputs: RoundInputs, update: UpdateInput, refused: dict[str, str]) -> Mapping[str, UInt64] | None:
    """Read the secret shares in one party's update file, and return them by name.

    If the file has the wrong size or header, add the party and a rejection code to `refused`, and return None.
    """
    if update.path is None:
        refused[update.participant] = SIZE
        return None
    try:
        data = read_verified(BlobFile(update.path, update.digest, update.size, update.verified))
    except BlobError as error:
        raise AggregationError(
            f"the update of {update.participant} is missing here, or is not the bytes that were published",
            code="FL-AGGREGATE-UNAVAILABLE",
            remedy="Fetch it again, from the author's store or from another validator's.",
            participants=(update.participant,),
        ) from error
    if update.copy is not None:
        update.copy.write_bytes(data)
    try:
        blob: MaskedUpdateBlob = decode_masked_update(data)
    except BlobError:
        refused[update.participant] = HEADER
        return None
    if blob.header != inputs.header(update) or blob.tensors.layout != inputs.pieces_layout(update.participant):
        refused[update.participant] = HEADER
        return None
    return {name.partition(":")[2]: np.asarray(array).view(np.uint64) for name, array in blob.tensors.items()}


def _sum_shares(pieces: Mapping[str, UInt64]) -> UInt64:
    """Reconstruct secret-shared totals by adding their shares modulo 2^64, and concatenate the totals in name order.

    The key of a share in `pieces` has the form `TOTAL.AUTHORS`, and shares with the same `TOTAL` are added. An array
    whose key has no dot is not a share, and is appended to the result unchanged.
    """
    sums: dict[str, UInt64] = {}
    unshared = []
    for name in sorted(pieces):
        total, _, authors = name.partition(".")
        if authors:
            sums[total] = sums[total] + pieces[name] if total in sums else pieces[name]
        else:
            unshared.append(pieces[name])
    return np.concatenate([*sums.values(), *unshared])
