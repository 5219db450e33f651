"""Compare the settings of two models by short checksums, which a task can store."""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

_KEY_DIGITS = 6
_VALUE_DIGITS = 4


class Setting(NamedTuple):
    """One setting of one layer.

    Attributes:
        key: What the setting is called in every copy of the model. Layers of one kind have the same keys.
        label: How a message names it.
        value: Its value.
    """

    key: str
    label: str
    value: bytes


def checksums_of(settings: Iterable[Setting]) -> str:
    """Return a checksum of each key and one of its values, all in one text."""
    return "".join(sorted(_labels_by_checksum(settings)))


def differing_settings(settings: Iterable[Setting], checksums: str) -> list[str]:
    """Return the labels of the settings that have other values in the model with these checksums.

    A setting that only one model has does not count, because each version of a library adds some.
    """
    width = _KEY_DIGITS + _VALUE_DIGITS
    known = {checksums[start : start + width] for start in range(0, len(checksums), width)}
    keys = {checksum[:_KEY_DIGITS] for checksum in known}
    labels = _labels_by_checksum(settings)
    return [label for checksum, label in labels.items() if checksum[:_KEY_DIGITS] in keys and checksum not in known]


def _labels_by_checksum(settings: Iterable[Setting]) -> dict[str, str]:
    values = defaultdict(list)
    labels = {}
    for setting in settings:
        values[setting.key].append(hashlib.sha256(setting.value).hexdigest())
        labels[setting.key] = setting.label
    return {
        _checksum(key, _KEY_DIGITS) + _checksum("".join(sorted(values[key])), _VALUE_DIGITS): label
        for key, label in labels.items()
    }


def _checksum(text: str, digits: int) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:digits]
