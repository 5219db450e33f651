"""Exact Shapley values of a round's updates: each one's marginal reduction of the loss, averaged over all orders.

A coalition's worth is the reduction of the held-out loss if all other members had sent zero. Its model is computed from
the recorded updates by the round's own aggregation and server step, without training again. With n updates

    value(i) = sum over each coalition S without i of |S|! * (n - |S| - 1)! / n! * (worth(S and i) - worth(S))

The values are exact fractions, and add up to the round's total gain. Each coalition needs a separate model, so the
values are for inspection only and do not determine payments.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from fractions import Fraction
from itertools import combinations
from math import factorial
from pathlib import Path

from fabric_fl.aggregation import AggregationResult, BlobFile, Layout, ModelBlob, RoundInputs, UpdateInput, read_model
from fabric_fl.aggregation.millionths import millionths
from fabric_fl.errors import FabricFLError

MAX_PLAYERS = 10
"""The most updates, or masked groups, for which Shapley values are computed. Ten need 1,024 models."""


def shapley(players: Sequence[str], worth: Callable[[frozenset[str]], int]) -> dict[str, Fraction]:
    """Return each player's Shapley value, in the unit of `worth`, which is called once for each coalition.

    Raises:
        FabricFLError: There are more than `MAX_PLAYERS` players (FL-SHAPLEY-MANY).
    """
    require_few_players(len(players))
    count = len(players)
    worths = {
        coalition: worth(coalition)
        for size in range(count + 1)
        for coalition in map(frozenset, combinations(players, size))
    }
    shares = [Fraction(factorial(size) * factorial(count - size - 1), factorial(count)) for size in range(count)]
    return {
        player: sum(
            (
                shares[len(rest)] * (worths[rest | {player}] - before)
                for rest, before in worths.items()
                if player not in rest
            ),
            Fraction(),
        )
        for player in players
    }


def require_few_players(count: int) -> None:
    """Reject a number of updates that is too large for exact Shapley values.

    Raises:
        FabricFLError: `count` exceeds `MAX_PLAYERS` (FL-SHAPLEY-MANY).
    """
    if count > MAX_PLAYERS:
        raise FabricFLError(
            f"{count} updates make {2**count:,} combinations, and exact Shapley values need a model of each",
            code="FL-SHAPLEY-MANY",
            remedy=f"Shapley values are limited to {MAX_PLAYERS} updates. Scores and contributions have no such limit.",
        )


def shapley_round(
    inputs: RoundInputs,
    included: Collection[str],
    aggregate: Callable[[RoundInputs, Path], AggregationResult],
    loss: Callable[[ModelBlob], float],
    directory: Path,
) -> dict[str, Fraction]:
    """Compute each update's Shapley value in a committed round: its mean reduction of the loss, in millionths.

    Args:
        inputs: The inputs of the round's aggregation.
        included: The participants whose updates are in the model.
        aggregate: Function that aggregates updates into a model, such as `fabric_fl.aggregation.aggregate`.
        loss: Function that returns a model's loss on the held-out records.
        directory: The folder for the temporary models.

    Returns:
        The values by participant. With secure aggregation, each group has one value, under its first member.

    Raises:
        FabricFLError: There are more than `MAX_PLAYERS` updates or groups (FL-SHAPLEY-MANY).
        AggregationError: `aggregate` failed.
    """
    rows = {row[0].participant: row for row in inputs.rows_of(included)}
    require_few_players(len(rows))
    layout = _read_model_file(inputs.model).layout
    zeros = {
        name: tuple(_write_zero_update(inputs, update, layout, directory) for update in row)
        for name, row in rows.items()
    }
    combined = replace(inputs, is_selected=True)  # a zero must not change which updates are chosen

    def worth(coalition: frozenset[str]) -> int:
        chosen = (row if name in coalition else zeros[name] for name, row in rows.items())
        made = aggregate(replace(combined, updates=tuple(update for row in chosen for update in row)), directory)
        value = loss(_read_model_file(made.model))
        return -(round(value * 1e6) if math.isfinite(value) else millionths(value))

    return shapley(list(rows), worth)


def _write_zero_update(inputs: RoundInputs, update: UpdateInput, layout: Layout, directory: Path) -> UpdateInput:
    """Write the file of an all-zero update with the same participant and number of examples as `update`; return it.

    It replaces `update` in the Shapley coalitions that lack this participant.
    """
    header = inputs.file_header(update, layout)
    assert header is not None  # the round has admitted it
    path = directory / f"zero-{update.participant}.safetensors"
    with path.open("w+b") as file:
        file.write(header.encode())
        file.truncate(header.file_size)  # what was never written reads as zeros
        file.seek(0)
        digest = hashlib.file_digest(file, "sha256").hexdigest()
    return UpdateInput(update.participant, path, digest, header.file_size, update.num_examples)


def _read_model_file(file: BlobFile) -> ModelBlob:
    return read_model(file.path, file.digest, file.size, file.verified)
