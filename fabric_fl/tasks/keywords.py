"""Add a task's fields to the signature and docstring of `create_task`, so that `help` and completion show them.

Editors that do not run Python read a stub of this module, which is generated for the wheel from the same tables.
"""

from __future__ import annotations

import inspect
import textwrap
from collections.abc import Callable
from typing import Any, TypeVar

from fabric_fl.tasks.taskfields import ARGUMENTS, FIELDS

F = TypeVar("F", bound=Callable[..., Any])

_REST = "    fields: "
_WRAPPER = textwrap.TextWrapper(112, initial_indent=" " * 4, subsequent_indent=" " * 8, break_on_hyphens=False)
_OF_THE_CALL = {"trainers": "all registered organisations"}
"""The defaults of `create_task` for fields that a task file must have, as text for its docstring."""


def with_task_fields(method: F) -> F:
    """Decorate a method so that its signature and its docstring list every task field as a keyword argument."""
    signature = inspect.signature(method)
    *own, rest = signature.parameters.values()
    texts = {name: field.description(_OF_THE_CALL.get(name, "")) for name, field in FIELDS.items()} | dict(ARGUMENTS)
    unnamed = [name for name in texts if name not in signature.parameters]
    added = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=None) for name in unnamed]
    method.__signature__ = signature.replace(parameters=[*own, *added, rest])  # type: ignore[attr-defined]
    docstring = inspect.getdoc(method) or ""
    lines = [_WRAPPER.fill(f"{name}: {text}") for name, text in texts.items() if f"\n    {name}: " not in docstring]
    method.__doc__ = docstring.replace(_REST, "\n".join([*lines, _REST]))
    return method
