"""The names, order and roles of the arrays in a saved model, by which a recipient checks those that are not sent."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from fabric_fl.aggregation.tensors import MAX_TENSORS, storable_name
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.roles import Part, Role, first_places

SENT, FROZEN, TIED, OTHER = "sent", "frozen", "tied", "other"


class Listed(NamedTuple):
    """One array of a saved model.

    Attributes:
        name: Its name in a file.
        role: `SENT`, `FROZEN` (in the task's digest), `TIED`, or `OTHER` if the ledger does not fix its values.
        detail: A sent array's name on the ledger, a frozen array's type, or the first name of a tied one.
    """

    name: str
    role: str
    detail: str = ""


Listing = tuple[tuple[int, str, str, str], ...]
"""The position and the fields of each `Listed` of a model, except those that follow from the committed model."""


def list_arrays(parts: Sequence[Part], sent: Mapping[int, str]) -> dict[int, Listed]:
    """Return the arrays that a file of this model has, by their places in `parts`. Sent ones have the task's order.

    Args:
        parts: All of the model's arrays, in its library's order.
        sent: The ledger's name of each committed array, by its place in `parts`, in the task's order.
    """
    first, taken, used = first_places(parts), set(sent.values()), set[str]()
    listed: dict[int, Listed] = {}
    for place, part in enumerate(parts):
        own = part.plain_name
        if place in sent:
            listed[place] = Listed(own if storable_name(own) == sent[place] else sent[place], SENT, sent[place])
        elif part.role not in (Role.METRIC, Role.VOCABULARY):
            # Keras repeats and renumbers names.
            name = f"{place}/{own}" if storable_name(own) in taken or own in used else own
            used.add(name)
            if part.role is Role.TIED:
                listed[place] = Listed(name, TIED, listed[first[id(part.value)]].name)
            elif part.is_in_frozen_digest:
                listed[place] = Listed(name, FROZEN, as_array(part.value).dtype.name)
            else:
                listed[place] = Listed(name, OTHER)
    moved = dict(zip(sorted(sent), sent, strict=True))
    return {place: listed[place] for place in (moved.get(slot, slot) for slot in listed)}


def listing_of(arrays: Iterable[Listed]) -> Listing:
    """Return the short form in which tasks and proofs store a model's arrays; `all_arrays` reverses it."""
    return tuple((at, *each) for at, each in enumerate(arrays) if each.role != SENT or each.name != each.detail)


def all_arrays(listing: Listing, committed: Sequence[str]) -> list[Listed]:
    """Return all arrays of a model in their order, given the ledger's names of the committed ones.

    Raises:
        ValueError: The listing does not belong to a model with these arrays.
    """
    named = {detail for _, _, role, detail in listing if role == SENT}
    plain = [Listed(name, SENT, name) for name in committed if name not in named]
    listed, rest = {at: Listed(*fields) for at, *fields in listing}, iter(plain)
    if any(not 0 <= at < len(listed) + len(plain) for at in listed):
        raise ValueError("the listing of the arrays has gaps")
    arrays = [listed.get(at) or next(rest) for at in range(len(listed) + len(plain))]
    is_repeated = len({each.name for each in arrays}) < len(arrays)
    sent = [each for each in arrays if each.role == SENT]
    is_misnamed = any(each.detail not in (each.name, storable_name(each.name)) for each in sent)
    if is_repeated or is_misnamed or [each.detail for each in sent] != list(committed):
        raise ValueError("the listing of the arrays does not fit the committed ones")
    return arrays


def with_names_of(listing: Listing, own: Mapping[int, Listed], committed: Sequence[str]) -> dict[int, Listed]:
    """Return a model's own arrays with the names and in the order of a task's listing, if they have the same roles.

    The arrays of one role are matched by name if they have the task's names, and otherwise by position.
    """
    try:
        wanted = all_arrays(listing, committed)
    except ValueError:  # Another organisation has written the listing.
        return dict(own)
    if not listing or Counter(each.role for each in wanted) != Counter(each.role for each in own.values()):
        return dict(own)
    places: dict[str, int] = {}
    for role in (SENT, FROZEN, TIED, OTHER):
        mine = {each.name: place for place, each in own.items() if each.role == role}
        names = [each.name for each in wanted if each.role == role]
        places |= mine if mine.keys() == set(names) else dict(zip(names, mine.values(), strict=True))
    return {places[each.name]: each for each in wanted}


def parse_listing(value: Any) -> Listing:
    """Read a listing from JSON that anyone may have written; raise ValueError or TypeError if it is none."""
    if len(value) > MAX_TENSORS:
        raise ValueError(f"it lists more than {MAX_TENSORS:,} arrays")
    listing = tuple(map(tuple, value))
    for entry in listing:
        if list(map(type, entry)) != [int, str, str, str] or entry[2] not in (SENT, FROZEN, TIED, OTHER):
            raise ValueError("its listing of the arrays is malformed")
    return listing
