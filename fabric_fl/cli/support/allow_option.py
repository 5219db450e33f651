"""The option `--allow`, which permits importing the function that builds a task's model."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import Any, TypeVar

import click

from fabric_fl.learning.import_allowlist import allowing

F = TypeVar("F", bound=Callable[..., Any])


def with_allow(command: F) -> F:
    """Add `--allow NAME` to a command, which permits importing that model-building function while it runs."""

    @wraps(command)
    def permitted(allow: tuple[str, ...], **others: Any) -> Any:
        with allowing(*allow):
            return command(**others)

    option = click.option(
        "--allow", multiple=True, metavar="NAME", help="A function that may be imported to build the task's model."
    )
    decorated: F = option(permitted)  # type: ignore[assignment]
    return decorated
