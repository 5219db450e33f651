"""Show organisations by their registered names in what a command prints for people.

A command marks each MSP ID with `called` or `organisations`, and prints through `Output` or `echo`. The names come from
the ledger of the command's session. JSON keeps the MSP IDs.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from typing import TYPE_CHECKING

import click

from fabric_fl.cli.support import terminal
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.display_names import Sentence, distinct, named

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger

_NAMES = "fabric_fl.names"  # key in click's context of the function that returns the names


@contextmanager
def names_from(ledger: FLLedger) -> Iterator[None]:
    """Let the running command show the names on this ledger, also after the `with` block, in which it is connected."""

    @cache
    def read() -> Mapping[str, str]:
        try:
            return distinct({each.msp_id: each.name for each in ledger.tolerant().participants()})
        except FabricFLError:  # The command has done its work, so it prints MSP IDs instead of failing.
            return {}

    context = click.get_current_context(silent=True)
    if context is not None:
        context.meta[_NAMES] = read
    yield
    if context is not None:
        read()


def with_names(text: str, *, ids: bool = True) -> str:
    """Return a text with a name for each marked MSP ID: "North (Org1MSP)", or without `ids` only "North"."""
    context = click.get_current_context(silent=True)
    if not isinstance(text, Sentence) or context is None or _NAMES not in context.meta:
        return text
    return named(text, context.meta[_NAMES](), ids=ids)


def echo(*lines: str, err: bool = False) -> None:
    """Print lines of text, with names for the marked MSP IDs."""
    for line in lines:
        terminal.echo(with_names(line), err=err)
