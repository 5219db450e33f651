"""Advice for a transaction whose reply was lost: how to repeat the call, command or form without paying twice.

The contract acts once for each ID of a request, an order, an offer or a task. So a repetition must have the same ID.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from fabric_fl.errors import FabricFLError
from hlf.gateway.errors import CommitStatusError, SubmitError

_UNKNOWN = "The ledger may have recorded this."


def is_outcome_unknown(error: FabricFLError) -> bool:
    """Return whether the transaction of a failed call may have been committed, or may still be."""
    return isinstance(error, SubmitError | CommitStatusError)


def advise(error: FabricFLError, repetition: str) -> None:
    """Make `repetition`, a sentence, the error's advice on repeating. Advice on its cause, such as a clock, stays."""
    about_cause = error.remedy.removeprefix(type(error).remedy).partition(_UNKNOWN)[0].strip()
    other_notes = [note for note in error.__notes__ if note != error.remedy]
    error.remedy = f"{about_cause} {_UNKNOWN} {repetition}".lstrip()
    error.__notes__ = [*other_notes, error.remedy]


@contextmanager
def advising(repetition: str) -> Iterator[None]:
    """Give an error in the block this advice, if its outcome is unknown."""
    try:
        yield
    except FabricFLError as error:
        if is_outcome_unknown(error):
            advise(error, repetition)
        raise
