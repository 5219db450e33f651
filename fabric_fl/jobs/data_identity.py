"""The digests of the data with which an organisation's jobs run, to compare them with its declarations."""

from __future__ import annotations

from functools import cached_property
from pathlib import Path

from fabric_fl.learning.datasets.sources import Sources
from fabric_fl.learning.privacy.keys import has_declaring_key
from fabric_fl.tasks.declarations import possible_digests


class DataIdentity:
    """What identifies a trainer's data, as they were when the organisation began to use that trainer.

    Attributes:
        sources: The data as the user gave them.
        assumed: By purpose, the digest of the declaration that was valid at the first job, if one was. It stands for
            data that match no declaration, such as those that own code reads.
        has_declarations: Whether the ledger had any declaration for the latest job, when that started.
        notices: What the user has been told about these data.
    """

    def __init__(self, sources: Sources, private: Path) -> None:
        self.sources, self._private = sources, private
        self.assumed: dict[str, tuple[str, ...]] = {}
        self.has_declarations = False
        self.notices: set[str] = set()
        self.hash_if_declared()

    def hash_if_declared(self) -> bool:
        """Compute the digests before a file is replaced, if this folder has declared data; return whether it has."""
        return has_declaring_key(self._private) and bool(self.digests)

    @cached_property
    def digests(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """The digests that a declaration of the training data could have, and those for a separate holdout."""
        return possible_digests(self.sources.data, self._private), possible_digests(self.sources.holdout, self._private)
