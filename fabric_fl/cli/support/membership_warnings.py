"""Warn before a command suspends or removes a member, if that ends all votes or leaves tokens behind."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.names import echo

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger


def warn_of_lost_majority(ledger: FLLedger, step: str, subject: str, *, ask: bool = True) -> None:
    """Warn if no vote could pass after a step. With `ask`, a user at a terminal must then confirm it."""
    from fabric_fl.reporting.majority import Voters

    if warning := Voters.of(ledger.tolerant()).warning_before(step, subject):
        echo("warning: " + warning, err=True)
        if ask and sys.stdin.isatty():
            terminal.confirm("Continue?", abort=True, err=True)


def warn_of_tokens(ledger: FLLedger, msp_id: str) -> None:
    """Name the balance that a member's dismissal leaves behind, if it has any."""
    from fabric_fl.reporting.motions import tokens_left_behind

    if notice := tokens_left_behind(ledger, msp_id):
        echo("warning: " + notice, err=True)
