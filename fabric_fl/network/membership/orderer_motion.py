"""The motion with which a member asks to add, replace or remove its orderers."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Self

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from fabric_fl.network.consortium import Address
from fabric_fl.network.fabric.consenters import Consenter
from fl_chaincode.records import ORDERERS, Motion

_BAD_CERTIFICATE = (x509.InvalidVersion, UnsupportedAlgorithm)
_MALFORMED = (ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError, *_BAD_CERTIFICATE)


@dataclass(frozen=True)
class OrdererMotion:
    """The orderers that a member wants the channel to list for it.

    Attributes:
        subject: The member's MSP ID.
        number: Counts the member's motions from 1. Only its newest one is carried out.
        wanted: Its future orderers; empty to run none.
        replaces: The keys of its orderers when it asked.
        motion: The motion on the ledger; None before the member's own vote.
    """

    subject: str
    number: int
    wanted: tuple[Consenter, ...]
    replaces: tuple[str, ...]
    motion: Motion | None = None

    @property
    def attachment(self) -> str:
        """The text that the motion has on the ledger."""
        if self.motion is not None:
            return self.motion.attachment or ""
        wanted = [{"address": str(each.address), "certificate": each.certificate} for each in self.wanted]
        return json.dumps({"number": self.number, "orderers": wanted, "replaces": self.replaces}, separators=(",", ":"))

    @property
    def request_id(self) -> str:
        """The motion's ID on the ledger."""
        if self.motion is not None:
            return self.motion.request_id
        return f"{ORDERERS}-{hashlib.sha256((self.subject + self.attachment).encode()).hexdigest()[:24]}"

    @property
    def addresses(self) -> list[Address]:
        """The addresses of the future orderers."""
        return [each.address for each in self.wanted]

    def is_pending(self, present: Sequence[Consenter]) -> bool:
        """Return whether the member's `present` orderers are still on the way from the old ones to the wanted ones.

        After any other change, such as a new key that was signed by hand, the motion is obsolete.
        """
        keys, wanted = {each.key for each in present}, {each.key for each in self.wanted}
        return keys != wanted and keys <= wanted | set(self.replaces)

    def is_acceptable(self, root: bytes, listed: Sequence[Consenter]) -> bool:
        """Return whether the member asks only for orderers that are its own, and for no more than one or than it has.

        An orderer finds itself in the channel by its key. A certificate for another member's key would confuse it.

        Args:
            root: The root certificate of the member's CA.
            listed: All consenters of the channel.
        """
        others = [each for each in listed if not each.is_issued_by(root)]
        taken = {*(each.key for each in others), *(each.address for each in others)}
        return len(self.wanted) <= max(1, len(listed) - len(others)) and all(
            each.is_issued_by(root) and not {each.key, each.address} & taken for each in self.wanted
        )

    @classmethod
    def of(cls, motion: Motion) -> Self | None:
        """Parse a motion; None if it is of another kind, is malformed, or lacks the vote of the member concerned."""
        if motion.kind != ORDERERS or motion.subject not in motion.votes:
            return None
        try:
            record = json.loads(motion.attachment or "")
            wanted = tuple(
                Consenter(Address.parse(each["address"]), each["certificate"]) for each in record["orderers"]
            )
            parsed = cls(motion.subject, int(record["number"]), wanted, tuple(map(str, record["replaces"])), motion)
            is_distinct = len({each.key for each in wanted}) == len(set(parsed.addresses)) == len(wanted)
        except _MALFORMED:
            return None
        is_valid = isinstance(record["orderers"], list) and all(each.is_valid for each in parsed.addresses)
        return parsed if is_distinct and is_valid else None


def newest_motions(motions: Iterable[Motion]) -> dict[str, OrdererMotion]:
    """Return each member's newest motion about its orderers, by MSP ID."""
    parsed = sorted(filter(None, map(OrdererMotion.of, motions)), key=lambda each: (each.number, each.request_id))
    return {each.subject: each for each in parsed}
