"""Warn about a withdrawn result, or a model that was trained on revoked data."""

from __future__ import annotations

from typing import TYPE_CHECKING

from fabric_fl.cli.support.names import echo

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger


def warn_revoked(ledger: FLLedger, task: str, number: int) -> None:
    """Print a warning if a result was withdrawn or replaced, and one for each revoked data set that it used."""
    from fabric_fl.reporting.retraction import warnings_about

    for warning in warnings_about(ledger, task, number):
        echo("warning: " + warning, err=True)
