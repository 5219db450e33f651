"""Test secure aggregation within a group: all members mask zeros, and if the sum is not zero, find who is wrong.

To find the faulty member, all members then publish the pairwise secrets that they used in the test.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

import numpy as np

from fabric_fl.aggregation import MaskingError
from fabric_fl.aggregation.masking.keys import REHEARSAL
from fabric_fl.aggregation.masking.keystream import pair_mask
from fabric_fl.jobs.journal import Journal, MaskingEntry
from fabric_fl.ledger import FLLedger
from fl_chaincode.records import Masking, Rehearsal
from fl_chaincode.training.mask_check import ELEMENTS

Parts = Mapping[str, Rehearsal]


@dataclass(frozen=True)
class RehearsalResult:
    """The result of a test of secure aggregation, in which each member of a group masks a vector of zeros.

    Attributes:
        group: The MSP IDs of the group's members.
        wrong: For each member that masked incorrectly, what it did wrong; empty if the masks cancelled.
    """

    number: int
    group: tuple[str, ...]
    wrong: Mapping[str, str]


def rehearse_masks(
    ledger: FLLedger, journal: Journal, task_id: str, me: str, wait: Callable[[str], bool]
) -> RehearsalResult:
    """Test secure aggregation with the group's other members by masking zeros, and return who masked incorrectly.

    This joins the group's newest test run if this organisation has not taken part in it, and otherwise starts a new
    one.

    Args:
        ledger: The ledger client that signs as this organisation.
        journal: The organisation's local files for the task, which hold its masking key.
        task_id: The task's ID.
        me: The organisation's MSP ID.
        wait: Callback that receives the names of the missing members, and returns whether to poll again.

    Raises:
        MaskingError: The journal has no masking key, or a member did not take part (FL-MASK-AWAITED).
        LedgerRefused: The task is not masked, or this organisation has not joined it.
    """
    task = ledger.task(task_id)
    group = next((group for group in task.groups if me in group), ())
    entry = journal.masking()
    if entry is None or not group:
        raise MaskingError(
            f"{me} has no masking key for {task_id} in this private folder",
            code="FL-MASK-FOLDER",
            remedy="Rehearse a running masked task on the machine that trains: the key is in its private folder.",
        )
    records = {record.participant: record for record in ledger.records(Masking, {"task": task_id})}
    number = _rehearsal_number(ledger, task_id, group, me)
    secrets = _pair_secrets(entry, records, task_id, number, me, group)
    masked = _masked_zeros_hex(me, secrets)
    ledger.rehearse(task_id, number, masked)
    parts = _await_records(ledger, task_id, number, group, lambda _: True, wait)
    total = sum(np.frombuffer(bytes.fromhex(part.masked), "<u4").astype(np.uint64) for part in parts.values())
    if not np.any(total % 2**32):
        return RehearsalResult(number, group, {})
    hex_secrets = {other: secret.hex() for other, secret in secrets.items()}
    ledger.rehearse(task_id, number, masked, hex_secrets)
    parts = _await_records(ledger, task_id, number, group, lambda part: part.secrets is not None, wait)
    return RehearsalResult(number, group, dict(culprits(parts)))


def culprits(parts: Parts) -> Iterator[tuple[str, str]]:
    """Yield (member, reason) for each member to blame for a failed test of secure aggregation.

    In the test, every member masks a vector of zeros. If the sum is not zero, the members publish the test's pairwise
    secrets. A member is to blame if its masked vector cannot be reproduced from its secrets, or if it disagrees with
    most other members about the secret that it shares with them.
    """
    for member, part in parts.items():
        secrets = {other: bytes.fromhex(secret) for other, secret in (part.secrets or {}).items()}
        if part.masked != _masked_zeros_hex(member, secrets):
            yield member, "its masks do not follow from its secrets: its program masks incorrectly"
    for member, part in parts.items():
        mismatched = [
            other
            for other, answer in parts.items()
            if other != member and (part.secrets or {}).get(other) != (answer.secrets or {}).get(member)
        ]
        if len(mismatched) > (len(parts) - 1) / 2 or (mismatched and len(parts) == 2):
            yield (
                member,
                f"shares no secret with {', '.join(mismatched)}: it masks with another key than it has joined with",
            )


def _rehearsal_number(ledger: FLLedger, task: str, group: tuple[str, ...], me: str) -> int:
    """Return the number of the test of secure aggregation that the organisation `me` should take part in next.

    A group's tests are numbered from 1. If `me` has not yet taken part in the newest test, this is that test's number.
    Otherwise it is the next number, which starts a new test.
    """
    published = [
        (record.number, record.participant)
        for record in ledger.records(Rehearsal, {"task": task})
        if record.participant in group
    ]
    newest = max((number for number, _ in published), default=0)
    return newest if newest and (newest, me) not in published else newest + 1


def _pair_secrets(
    entry: MaskingEntry, records: Mapping[str, Masking], task: str, number: int, me: str, group: tuple[str, ...]
) -> dict[str, bytes]:
    """Derive the secret that this organisation shares with each other group member for one masking test."""
    others = {member: records[member].public for member in group if member != me}
    return entry.key.secrets(REHEARSAL, task, number, me, others)


def _masked_zeros_hex(member: str, secrets: dict[str, bytes]) -> str:
    """Return, in hex, the vector of zeros that a member with these pairwise secrets publishes after masking it."""
    return pair_mask(member, secrets, ELEMENTS).astype("<u4").tobytes().hex()


def _await_records(
    ledger: FLLedger,
    task: str,
    number: int,
    group: tuple[str, ...],
    complete: Callable[[Rehearsal], bool],
    wait: Callable[[str], bool],
) -> dict[str, Rehearsal]:
    """Wait for every group member's ledger record of secure aggregation test `number`; return them by MSP ID.

    A record counts once `complete` accepts it. Between polls, `wait` is called with the missing members' MSP IDs. If it
    returns False, MaskingError is raised.
    """
    while True:
        parts = {part.participant: part for part in ledger.records(Rehearsal, {"task": task, "number": number})}
        missing = [member for member in group if member not in parts or not complete(parts[member])]
        if not missing:
            return {member: parts[member] for member in group}
        if not wait(", ".join(missing)):
            raise MaskingError(
                f"rehearsal {number} of {task} waits for {', '.join(missing)}",
                code="FL-MASK-AWAITED",
                remedy=f"Each member runs `fabric-fl masks rehearse {task}` at the same time; then run it again.",
            )
