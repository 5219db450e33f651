"""Read and validate an analysis's options, which are given in the `model` section of its task."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any

from fabric_fl.analyses.encoding import MAX_ORGANISATIONS
from fabric_fl.analyses.errors import StudyError
from hlf.osutil.strictyaml import Field

COLUMNS = {"columns": "the columns of `data` to use; by default all"}
"""The help text of the `columns` option, which many analyses have."""

_WORD = r"[^\x00-\x1f\x7f]{1,400}"
_COLUMN = "the name of a column"


class Options:
    """The options of an analysis. Each is read once, and `end` rejects any that remain.

    Args:
        kind: The kind of model, for error messages.
        fields: The options by name: JSON values, or fields of a task file, whose errors name file and line.
    """

    def __init__(self, kind: str, fields: Mapping[str, Any]) -> None:
        self._kind = kind
        self._fields = dict(fields)

    def organisations(self) -> int:
        """Return the number of organisations whose totals are added."""
        return self.whole("organisations", None, 1, MAX_ORGANISATIONS)

    def whole(self, name: str, default: int | None, least: int, most: int) -> int:
        """Read an integer option, or its default, and reject a value outside `least` to `most`."""
        value = self._fields.pop(name, default)
        if isinstance(value, Field):
            return value.integer(least, most)
        if type(value) is not int or not least <= value <= most:
            raise self._error(name, f"a whole number from {least} to {most}", value)
        return value

    def number(self, name: str, default: float, least: float, most: float) -> float:
        """Read a numeric option, or its default, and reject a value outside `least` to `most`."""
        given = value = self._fields.pop(name, default)
        if isinstance(value, Field):
            value = value.number()
            value = int(value) if value == int(value) else float(value)
        elif isinstance(value, Decimal):
            value = float(value)
        if isinstance(value, bool) or not isinstance(value, int | float) or not least <= value <= most:
            expected = f"a number from {least:g} to {most:g}"
            if isinstance(given, Field):
                raise given.error(f"expected {expected}, found {value}")
            raise self._error(name, expected, value)
        return value

    def flag(self, name: str) -> bool:
        """Return a boolean option; False if it is not given."""
        value = self._fields.pop(name, False)
        if isinstance(value, Field):
            return value.boolean()
        if not isinstance(value, bool):
            raise self._error(name, "true or false", value)
        return value

    def choice(self, name: str) -> bool | None:
        """Return a boolean option; None if it is not given."""
        return self.flag(name) if name in self._fields else None

    def name(self, name: str) -> str | None:
        """Read an option that names a column; None if it is not given."""
        value = self._fields.pop(name, None)
        if isinstance(value, Field):
            return value.word(_WORD, _COLUMN)
        if not isinstance(value, str | None):
            raise self._error(name, "the name of a column", value)
        return value

    def names(self, name: str) -> list[str] | None:
        """Read an option that lists column names; None if it is not given."""
        value = self._fields.pop(name, None)
        if value is None:
            return None
        if isinstance(value, Field):
            return [column.word(_WORD, _COLUMN) for column in value.sequence()]
        if (
            not isinstance(value, Sequence)
            or isinstance(value, str)
            or not all(isinstance(part, str) for part in value)
        ):
            raise self._error(name, "a list of columns, such as [age, sex]", value)
        if not value:
            raise self._error(name, "at least one column", value)
        return list(value)

    def words(self, name: str) -> dict[str, str]:
        """Return an option that maps column names to level names."""
        value = self._fields.pop(name, {})
        if isinstance(value, Field):
            return {column: level.word(_WORD, "a level") for column, level in value.named(_WORD, _COLUMN)}
        if not isinstance(value, Mapping) or not all(isinstance(word, str) for pair in value.items() for word in pair):
            raise self._error(name, "levels by column, such as {sex: male}", value)
        return dict(value)

    def end(self) -> None:
        """Reject any option that has not been read."""
        if self._fields:
            raise StudyError(f"a model of the kind {self._kind} has no field {', '.join(map(str, self._fields))}")

    def _error(self, name: str, expected: str, value: object) -> StudyError:
        given = "is missing" if value is None else f"is {value!r}"
        return StudyError(f"{name} {given}; expected {expected}")
