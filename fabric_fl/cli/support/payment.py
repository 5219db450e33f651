"""Shared by the commands that move tokens: the option `--request-id`, and the organisation's wallet."""

from __future__ import annotations

import uuid
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

import click

if TYPE_CHECKING:
    from fabric_fl.cli.support.session import Session
    from fabric_fl.ledger.wallet import Wallet

F = TypeVar("F", bound=Callable[..., Any])


def with_request_id(command: F) -> F:
    """Add `--request-id`, an idempotency key, to a command. By default it is a new random ID."""
    option = click.option(
        "--request-id",
        callback=lambda _context, _option, given: given or uuid.uuid4().hex,
        help="ID of this request. If you repeat the command with the same ID, it acts only once. Default: a new ID.",
    )
    return option(command)


def wallet_of(session: Session) -> Wallet:
    """Return the wallet of the session's organisation."""
    from fabric_fl.ledger.wallet import Wallet

    return Wallet(session.ledger, session.msp_id)
