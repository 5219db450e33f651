"""Check that a user's training function `fit` does not change arrays of the model that updates omit.

Such a change would never reach the other organisations. Two kinds of array may change: those that the task's creator
has declared "local" to each organisation, and integer counters. Frozen weights, other integer arrays and vocabularies
must stay constant and equal the creator's, of which the task stores short checksums. A `Part` is one array with its
name and role. "Tied" weights are one tensor under several names.
"""

from __future__ import annotations

import logging
import zlib
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError, TrainerError
from fabric_fl.learning.nested_arrays.convert import as_array
from fabric_fl.learning.own_code.roles import Part, Role, first_places
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

Watch = Callable[[Part], Callable[[Part], bool]]
"""Takes an array before `fit`, and returns a function that takes it afterwards and says whether it has changed."""

_MOST_COUNTS = 1 << 20  # A larger integer array is no counter, so it need not be copied.
_CHUNK = 1 << 20  # elements that are converted at a time
_DIGITS = 4
"""Hexadecimal digits of a checksum on the ledger. Few, so that it reveals little about the creator's data."""


def checksum(array: Array) -> int:
    """Return the CRC-32 of an array's shape and values. Equal integers give the same one in any integer type."""
    known, flat = zlib.crc32(repr(array.shape).encode()), np.ravel(array)
    for start in range(0, flat.size, _CHUNK):
        chunk = flat[start : start + _CHUNK]
        known = zlib.crc32((chunk.astype("<i8") if chunk.dtype.kind in "biu" else chunk).view(np.uint8).data, known)
    return known


def short_checksum(part: Part) -> str:
    """Return the checksum by which a task describes an array that all organisations must have."""
    return f"{checksum(as_array(part.value)) % 16**_DIGITS:0{_DIGITS}x}"


def unlike_the_creators(parts: Sequence[Part], checksums: str, roles: Collection[Role]) -> list[Part]:
    """Return the arrays with these roles whose checksum is not among the creator's, which `checksums` concatenates.

    The result is empty if the task has no checksums, or not as many as there are arrays to compare.
    """
    known = [checksums[start : start + _DIGITS] for start in range(0, len(checksums), _DIGITS)]
    compared = [part for part in parts if part.is_compared]
    if len(compared) != len(known):
        return []
    return [part for part in compared if part.role in roles and short_checksum(part) not in known]


def watch_array(before: Part) -> Callable[[Part], bool]:
    """Watch an array by its checksum, without keeping a copy."""
    known = checksum(as_array(before.value))
    return lambda after: checksum(as_array(after.value)) != known


class Account:
    """Checks around each call of a user's `fit` what it does to the arrays that are not sent.

    Args:
        checksums: The task's checksums of the creator's arrays. If it has none, `fit` may change any integer array.
        caller: How error messages name the user's `fit`.

    Attributes:
        changed_local: Positions of the arrays that are declared local, and that any `fit` has changed.
    """

    def __init__(self, checksums: str, caller: str) -> None:
        self._checksums, self._caller = checksums, caller
        self.changed_local: set[int] = set()
        self._counters: set[int] = set()

    @contextmanager
    def around_fit(
        self, parts: Callable[[], Sequence[Part]], watch: Watch, on_unlike: Callable[[Part], None] | None
    ) -> Iterator[None]:
        """Check after the block that it has changed only arrays which are sent, declared local, or counters.

        Args:
            parts: Returns the model's arrays as they are at that moment.
            watch: Called with each array before the block; returns the function that detects a change afterwards.
            on_unlike: Called with a constant integer array or vocabulary that differs from the creator's; None if
                these are not to be compared.

        Raises:
            TrainerError: Another array has changed.
        """
        before = list(parts())
        compared = () if on_unlike is None else (Role.INTEGER, Role.VOCABULARY)
        unlike = set(map(id, unlike_the_creators(before, self._checksums, compared)))
        watches = {place: watch(part) for place, part in enumerate(before) if self._is_watched(place, part)}
        counts = {place: _copy_of_counts(before[place]) for place in watches}
        try:
            yield
        finally:  # These functions may undo harmless changes, such as a cast, which is also needed after an error.
            after = parts()
            changed = {place for place, has_changed in watches.items() if has_changed(after[place])}
        self.changed_local |= {place for place in changed if after[place].role is Role.LOCAL}
        counters = {place for place in changed if _has_counted(counts[place], after[place])}
        if lost := sorted(changed - self.changed_local - counters | _untied(before, after)):
            raise _lost_change_error(self._caller, [after[place] for place in lost])
        constant = [part for place, part in enumerate(before) if id(part) in unlike and place not in changed]
        if constant and on_unlike is not None:
            on_unlike(constant[0])
        if counters:
            self._counters |= counters
            warn(
                logger,
                "FL-WARN-NOT-SENT",
                "%s has changed the integers of %s as a counter does, so they stay in your organisation. If that is "
                "intended, `weights_of(model, local=…)` says so",
                self._caller,
                names_of([after[place] for place in sorted(counters)]),
            )

    def _is_watched(self, place: int, part: Part) -> bool:
        """Return whether an array is checked for changes. One that has proved to be a counter no longer is."""
        is_compared = part.is_compared and bool(self._checksums) and place not in self._counters
        return is_compared or part.role in (Role.FROZEN, Role.LOCAL)


def unlike_error(part: Part) -> ModelError:
    """Return the error for a constant integer array or vocabulary that differs from the creator's."""
    name = part.plain_name
    choices = (
        f'The creator can also give its own to all, with `weights_of(model, send=["{name}"])`, or let each '
        f'organisation keep one, with `local=["{name}"]`.'
        if part.role is Role.INTEGER
        else "Give all organisations' layers one vocabulary, with `vocabulary=`, instead of adapting each."
    )
    return ModelError(
        f"your model's {name} differs from that of the task's creator, so the organisations' weights would not fit "
        "together",
        code="FL-MODEL-SHAPE",
        remedy=f"Build the model as the creator does, with the same seed. {choices} Nothing was sent.",
    )


def names_of(parts: Sequence[Part]) -> str:
    """Return the name of the first array for a message, with the number of the others."""
    return parts[0].plain_name + (f" and {len(parts) - 1} more" if parts[1:] else "")


def _copy_of_counts(part: Part) -> Array | None:
    """Return a copy of an array that may be a counter; None for any other."""
    if part.role is not Role.INTEGER or np.prod(part.shape) > _MOST_COUNTS:
        return None
    return np.array(as_array(part.value))


def _has_counted(before: Array | None, part: Part) -> bool:
    """Return whether a changed integer array is a counter: no element has fallen, or it is uint32 (a JAX key)."""
    if before is None or before.dtype.kind in "bc" or before.shape != (after := as_array(part.value)).shape:
        return False
    return before.dtype == np.uint32 or bool((after >= before).all())


def _untied(before: Sequence[Part], after: Sequence[Part]) -> set[int]:
    """Return the positions of the tied weights that no longer have the values of their first name."""
    first = first_places(before)
    pairs = ((place, after[first[id(part.value)]]) for place, part in enumerate(before) if part.role is Role.TIED)
    return {
        place
        for place, other in pairs
        if after[place].value is not other.value and short_checksum(after[place]) != short_checksum(other)
    }


def _lost_change_error(caller: str, lost: Sequence[Part]) -> TrainerError:
    if lost[0].role is Role.VOCABULARY:
        remedy = "Adapt the layer before the task is created, to the same words in all organisations."
    elif lost[0].role is Role.TIED:
        remedy = "It is a second name of another weight. Keep the two tied, or untie them before the task is created."
    else:
        patterns = str(_patterns_for(lost)).replace("'", '"')
        remedy = (
            f"To train it together, the creator writes `weights_of(model, send={patterns})` in a new task; to keep it "
            f"in each organisation, `local={patterns}`. Otherwise leave it unchanged, and build your model again."
        )
    return TrainerError(
        f"{caller} has changed {names_of(lost)}, which the task does not send, so the change would be lost",
        remedy=f"{remedy} Nothing was sent.",
    )


def _patterns_for(parts: Sequence[Part]) -> list[str]:
    """Return the arrays' names or, if there are many, patterns for the outermost layers that contain them."""
    names = [part.plain_name for part in parts if part.role is not Role.VOCABULARY]
    if len(names) <= 4:
        return names
    layers = (name.replace("/", ".").partition(".")[0] for name in names)
    patterns = (
        name if name == layer else f"{name[: len(layer) + 1]}*" for name, layer in zip(names, layers, strict=True)
    )
    return list(dict.fromkeys(patterns))
