"""Record a range query's results, so that a validator can detect phantom reads.

Up to 50 results are recorded as they are; more become a Merkle summary, which keeps a transaction small however
many keys it looked at.

References:
    Fabric, ``core/ledger/kvledger/txmgmt/rwsetutil/query_results_helper.go``.
"""

from __future__ import annotations

import hashlib

from fabric_protos.ledger.rwset.kvrwset import kv_rwset_pb2

from hlf.ledger.rwset import Height, new_read

MAX_DEGREE = 50
"""Maximum number of results, or of hashes on one level, that are kept without being combined into one hash."""


class MerkleSummary:
    """A Merkle tree over a range query's results, built incrementally, which stands in for them in the read set.

    Level 1 holds hashes of ``max_degree + 1`` results each. When a level has more than ``max_degree`` hashes, they are
    replaced by one hash on the next level, so that little memory is needed.
    """

    def __init__(self, max_degree: int) -> None:
        if max_degree < 2:
            raise ValueError(f"maxDegree [{max_degree}] should not be less than 2 in the merkle tree")
        self._max_degree = max_degree
        self._levels: dict[int, list[bytes]] = {}
        self._max_level = 1

    @property
    def is_empty(self) -> bool:
        """Whether no leaf hash has been added to the tree."""
        return self._max_level == 1 and not self._levels.get(1)

    @property
    def level(self) -> int:
        """The height of the Merkle tree of a range query's results, counting the leaves as level 1."""
        return self._max_level

    @property
    def hashes(self) -> list[bytes]:
        """The hashes on the tree's top level."""
        return self._levels.get(self._max_level, [])

    def update(self, leaf: bytes) -> None:
        """Add a leaf hash to the Merkle tree.

        When a level has more hashes than the tree's maximum degree, they are replaced by one hash on the level above.
        """
        level, digest = 1, leaf
        while True:
            hashes = self._levels.setdefault(level, [])
            hashes.append(digest)
            self._max_level = max(self._max_level, level)
            if len(hashes) <= self._max_degree:
                return
            digest = _sha256_of_concatenation(self._levels.pop(level))
            level += 1

    def done(self) -> None:
        """Finish the Merkle tree by combining the remaining hashes of the lower levels into the top level."""
        for level in range(1, self._max_level):
            hashes = self._levels.pop(level, [])
            if hashes:
                lifted = hashes[0] if len(hashes) == 1 else _sha256_of_concatenation(hashes)
                self._levels.setdefault(level + 1, []).append(lifted)
        if len(self.hashes) > self._max_degree:
            combined = _sha256_of_concatenation(self._levels.pop(self._max_level))
            self._max_level += 1
            self._levels[self._max_level] = [combined]

    def to_proto(self) -> kv_rwset_pb2.QueryReadsMerkleSummary:
        """Return the Merkle tree of a range query's results as the message that goes into a read/write set.

        The `QueryReadsMerkleSummary` holds `max_degree` (the most hashes that a level keeps uncombined), the number of
        the tree's top level, and the hashes on that level.
        """
        return kv_rwset_pb2.QueryReadsMerkleSummary(
            max_degree=self._max_degree, max_level=self._max_level, max_level_hashes=self.hashes
        )


class RangeQueryResults:
    """The keys and versions that one range query has read, recorded so that validators can detect phantom reads."""

    def __init__(self, max_degree: int = MAX_DEGREE) -> None:
        self._max_degree = max_degree
        self._pending: list[kv_rwset_pb2.KVRead] = []
        self.merkle = MerkleSummary(max_degree)

    def add(self, key: str, version: Height | None) -> None:
        """Record a key and version that a range query returned, hashing them into a Merkle tree if there are many."""
        self._pending.append(new_read(key, version))
        if len(self._pending) > self._max_degree:
            self._hash_pending()

    def done(self) -> tuple[list[kv_rwset_pb2.KVRead], kv_rwset_pb2.QueryReadsMerkleSummary | None]:
        """Finish recording a range query, and return what the read set stores about it to detect phantom reads.

        This is (the keys and versions read, None) if there were few results, or ([], a Merkle summary of them) if there
        were many.
        """
        if self.merkle.is_empty:
            return self._pending, None
        if self._pending:
            self._hash_pending()
        self.merkle.done()
        return [], self.merkle.to_proto()

    def _hash_pending(self) -> None:
        """Hash the buffered reads of a range query into one leaf of the Merkle tree, and clear the buffer."""
        reads = kv_rwset_pb2.QueryReads(kv_reads=self._pending).SerializeToString()
        self._pending = []
        self.merkle.update(hashlib.sha256(reads).digest())


def _sha256_of_concatenation(hashes: list[bytes]) -> bytes:
    return hashlib.sha256(b"".join(hashes)).digest()
