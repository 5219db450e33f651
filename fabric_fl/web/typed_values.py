"""Read names and numbers as people type them, in the same way in every form."""

from __future__ import annotations

import re

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.client import LONGEST_ID
from fabric_fl.ledger.taskgroup import counts_id

_ID = re.compile(r"[a-z0-9][a-z0-9-]*")
_GROUPED = re.compile(r"[0-9]{1,3}([,.'\N{RIGHT SINGLE QUOTATION MARK}\s])[0-9]{3}(\1[0-9]{3})*")
_LONGEST_NAME = LONGEST_ID - len(counts_id("", 2))
_ADDRESSES = ("new",)
"""The pages under /tasks that are no task's."""


def field_error(message: str, remedy: str = "Correct that field.") -> FabricFLError:
    """Return the error for a field of a form that has a value which it cannot have."""
    return FabricFLError(message, code="FL-PAGE-FIELD", remedy=remedy)


def as_id(text: str, what: str, longest: int = LONGEST_ID) -> str:
    """Return typed words as an ID of the ledger, so that "Churn research" is "churn-research".

    Raises:
        FabricFLError: The text cannot be an ID. The message calls it `what`.
    """
    if not _ID.fullmatch(name := "-".join(text.lower().split())) or len(name) > longest:
        remedy = f"Use up to {longest} letters from a to z, digits and hyphens, and begin with a letter or a digit."
        raise field_error(f"“{text}” cannot be {what}", remedy)
    return name


def task_name(text: str, *, is_counted: bool = False) -> str:
    """Return typed words as a new task's ID, or raise an error. Initial counts need room for an ending."""
    if (name := as_id(text, "a task's name", _LONGEST_NAME if is_counted else LONGEST_ID)) in _ADDRESSES:
        raise field_error(f"“{name}” is the address of another page", "Choose another name.")
    return name


def whole_number(text: str) -> int | None:
    """Return the number in a text of up to 18 digits, which may be grouped as in 2,000; None for any other text."""
    digits = re.sub(r"\D", "", text) if _GROUPED.fullmatch(text := text.strip()) else text
    return int(digits) if digits.isascii() and digits.isdigit() and len(digits) < 19 else None
