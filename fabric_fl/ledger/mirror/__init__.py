"""The ledger mirror: a local SQLite copy of the contract's state, for fast reads by many users.

A `Follower` thread reads the channel's blocks and stores the contract's writes in one file. `mirrored_ledger` runs the
contract's own queries on that file, and SQL only looks up records and times, so the contract's logic is not duplicated.
The file may be deleted at any moment: it is rebuilt from the ledger.
"""

from fabric_fl.ledger.mirror.blocks import Call, CopiedBlock
from fabric_fl.ledger.mirror.contract import MirrorContract, mirrored_ledger
from fabric_fl.ledger.mirror.database import Mirror, Snapshot
from fabric_fl.ledger.mirror.follower import Follower, MirrorProgress

__all__ = [
    "Call",
    "CopiedBlock",
    "Follower",
    "Mirror",
    "MirrorContract",
    "MirrorProgress",
    "Snapshot",
    "mirrored_ledger",
]
