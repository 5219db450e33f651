"""The ledger mirror: a local SQLite copy of the contract's state, for fast reads by many users.

A follower reads the channel's blocks and writes what the contract wrote into one file. Readers use `mirrored_ledger`,
which runs the contract's own queries over the copy. SQL only finds records and times; it computes no second answer.
The file may be deleted at any moment: it is made again from the ledger.
"""

from fabric_fl.ledger.mirror.blocks import Call, CopiedBlock, read_block
from fabric_fl.ledger.mirror.contract import MirrorContract, mirrored_ledger
from fabric_fl.ledger.mirror.database import Mirror, Reading, Snapshot
from fabric_fl.ledger.mirror.follower import Follower, Following, MirrorProgress

__all__ = [
    "Call",
    "CopiedBlock",
    "Follower",
    "Following",
    "Mirror",
    "MirrorContract",
    "MirrorProgress",
    "Reading",
    "Snapshot",
    "mirrored_ledger",
    "read_block",
]
