"""The digests of the data with which an organisation's jobs run, to compare them with its declarations."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from os import PathLike
from pathlib import Path

from fabric_fl.learning.datasets.sources import Sources
from fabric_fl.learning.privacy.keys import has_declaring_key
from fabric_fl.tasks.declarations import possible_digests


class DataIdentity:
    """What identifies a trainer's data.

    Files are hashed when the organisation begins to use the trainer, because they can be replaced. Arrays and
    DataFrames take longer, so a starting job hashes them only if a declaration has their size.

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
        self.hash_files_if_declared()

    def hash_files_if_declared(self) -> bool:
        """Hash those of the data that are files, if this folder has declared data; return whether it has."""
        if not has_declaring_key(self._private):
            return False
        if _is_path(self.sources.data):
            _ = self.data_digests
        if _is_path(self.sources.holdout):
            _ = self.holdout_digests
        return True

    def hash_if_size_is_declared(self, is_declared: Callable[[int], bool]) -> bool:
        """Hash the data that may be those of a declaration; return whether the training data may."""
        if _may_be_declared(self.sources.holdout, is_declared):
            _ = self.holdout_digests
        return _may_be_declared(self.sources.data, is_declared) and bool(self.data_digests)

    @cached_property
    def data_digests(self) -> tuple[str, ...]:
        """The digests that a declaration of the training data could have."""
        return possible_digests(self.sources.data, self._private)

    @cached_property
    def holdout_digests(self) -> tuple[str, ...]:
        """The digests that a declaration of a separate holdout could have."""
        return possible_digests(self.sources.holdout, self._private)


def _is_path(data: object) -> bool:
    return isinstance(data, str | PathLike)


def _may_be_declared(data: object, is_declared: Callable[[int], bool]) -> bool:
    features = data[0] if isinstance(data, tuple | list) and data else data
    shape = (len(features),) if isinstance(features, list) else getattr(features, "shape", None)
    return not isinstance(shape, tuple) or not shape or is_declared(shape[0])
