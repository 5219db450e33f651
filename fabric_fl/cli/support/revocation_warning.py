"""Warn about a withdrawn result, or a model that was trained on revoked data."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger


def warn_revoked(ledger: FLLedger, task: str, number: int) -> None:
    """Print a warning if a result was withdrawn or replaced, and one for each revoked data set that it used."""
    from fabric_fl.ledger.display_names import named
    from fabric_fl.reporting.retraction import warnings_about

    warnings = warnings_about(ledger, task, number)
    names = {participant.msp_id: participant.name for participant in ledger.participants()} if warnings else {}
    for warning in warnings:
        click.echo(f"warning: {named(warning, names)}", err=True)
