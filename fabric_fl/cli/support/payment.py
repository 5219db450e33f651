"""Shared by the commands that move tokens: the option `--request-id`, and the organisation's wallet."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, TypeVar

import click

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.printed_commands import REPEAT_BELOW, remember_words, same_command

if TYPE_CHECKING:
    from fabric_fl.cli.support.session import Session
    from fabric_fl.ledger.wallet import Wallet

F = TypeVar("F", bound=Callable[..., Any])


def with_request_id(command: F) -> F:
    """Add `--request-id`, an idempotency key, to a command. By default it is a new random ID."""
    option = click.option(
        "--request-id",
        callback=_given_or_new,
        help="ID of this request. If you repeat the command with the same ID, it acts only once. Default: a new ID.",
    )
    return option(_repeatable_after_interrupt()(command))


def _given_or_new(context: click.Context, _option: click.Parameter, given: str | None) -> str:
    if given:
        return given
    request_id = uuid.uuid4().hex
    remember_words(context, ("--request-id", request_id))
    return request_id


@contextmanager
def _repeatable_after_interrupt() -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        terminal.echo(f"\nThe request may have been sent. {REPEAT_BELOW}\n  {same_command()}", err=True)
        raise


def wallet_of(session: Session) -> Wallet:
    """Return the wallet of the session's organisation."""
    from fabric_fl.ledger.wallet import Wallet

    return Wallet(session.ledger, session.msp_id)
