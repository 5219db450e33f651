"""The registry of record classes, by key prefix."""

from collections.abc import Mapping
from types import MappingProxyType

from fl_chaincode import records
from fl_chaincode.codec import Record


def _record_classes_by_key_prefix() -> dict[str, type[Record]]:
    listed = [getattr(records, name) for name in records.__all__]
    kinds = [candidate for candidate in listed if isinstance(candidate, type) and issubclass(candidate, Record)]
    return {kind.PREFIX: kind for kind in sorted(kinds, key=lambda kind: kind.PREFIX)}


KINDS: Mapping[str, type[Record]] = MappingProxyType(_record_classes_by_key_prefix())
