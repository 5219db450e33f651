"""Known-answer test of mask generation, which a process runs before it masks an update.

A process that computed different masks would corrupt its group's sum, and the faulty member could not be identified.
"""

from __future__ import annotations

import hashlib
from functools import cache

import numpy as np

from fabric_fl.aggregation.errors import MaskingError
from fabric_fl.aggregation.masking.keys import ROUND, MaskingKey
from fabric_fl.aggregation.masking.keystream import pair_mask

MEMBERS = ("Org1MSP", "Org2MSP", "Org3MSP")
SIZE = 67
MASKS = "dc329c1e2620a949c2d707a5733ea6dc0246d152e90d9bda8b732be4cc332036"
"""SHA-256 over the three masks, little-endian; tests/vectors/masking.json has them in full."""


def sample_key(member: str) -> MaskingKey:
    """Return a member's X25519 key for the self-test of masking. It is derived from the name, so it is not secret."""
    return MaskingKey(hashlib.sha256(member.encode()).digest())


@cache
def require_reference_masks() -> None:
    """Check that this process generates the reference masks of three sample members.

    Raises:
        MaskingError: The generated masks differ from the reference (FL-MASK-SELFTEST).
    """
    keys = {member: sample_key(member) for member in MEMBERS}
    public = {member: key.public for member, key in keys.items()}
    masks = []
    for member, key in keys.items():
        others = {other: public[other] for other in MEMBERS if other != member}
        masks.append(pair_mask(member, key.secrets(ROUND, "vectors", 1, member, others), SIZE))
    computed = hashlib.sha256(np.concatenate(masks).astype("<u4").tobytes()).hexdigest()
    if computed != MASKS:
        raise MaskingError(
            "this process computes other masks than the other organisations",
            code="FL-MASK-SELFTEST",
            remedy="Install the versions of cryptography and numpy that fabric-fl asks for; nothing was sent.",
        )
