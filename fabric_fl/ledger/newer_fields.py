"""Drop the fields that a newer contract has added to its records, so that the other fields can be shown."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields
from functools import cache
from types import NoneType, UnionType
from typing import Any, Union, get_args, get_origin, get_type_hints

from fl_chaincode.codec import Record, Value

_field_types = cache(get_type_hints)


def known_part(kind: type[Value], value: Mapping[str, Any], unknown: list[str], path: str = "") -> dict[str, Any]:
    """Return a ledger record's JSON without the fields that the class `kind` does not define, even nested ones.

    The names of the dropped fields are appended to the list `unknown`.
    """
    names = {field.name for field in fields(kind)}  # type: ignore[arg-type]
    names |= {"schema"} if issubclass(kind, Record) else set()
    unknown += [path + name for name in value if name not in names]
    return {
        name: known_part(kind.NESTED[name], item, unknown, f"{path}{name}.") if item and name in kind.NESTED else item
        for name, item in value.items()
        if name in names
    }


def without_newer_fields(kind: Any, value: Any) -> Any:
    """Return the JSON of a response of the type `kind`, in which every record has only the fields that it defines."""
    origin, inner = get_origin(kind), [argument for argument in get_args(kind) if argument is not NoneType]
    if value is None:
        return None
    if origin in (Union, UnionType):
        return without_newer_fields(inner[0], value)
    if origin is tuple:
        return [without_newer_fields(inner[0], item) for item in value]
    if origin is Mapping:
        return {name: without_newer_fields(inner[1], item) for name, item in value.items()}
    if not hasattr(kind, "from_json"):
        return value
    if issubclass(kind, Record):
        return known_part(kind, value, [])
    types = _field_types(kind)
    return {name: without_newer_fields(types.get(name), item) for name, item in value.items()}
