"""The warnings of a command that hands out a model or a result."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger


def warn_revoked(ledger: FLLedger, task: str, number: int) -> None:
    """Warn if a result was withdrawn or replaced, and of each piece of revoked data from which a model has learnt."""
    from fabric_fl.explain.revoked import revoked_data
    from fabric_fl.explain.validity import Validities
    from fabric_fl.ledger.names import named
    from fabric_fl.question import Question

    notice = Validities(ledger).of(Question.of(ledger, task)).notice
    warnings = [each for each in (notice, *(data.sentence for data in revoked_data(ledger, task, number))) if each]
    names = {participant.msp_id: participant.name for participant in ledger.participants()} if warnings else {}
    for warning in warnings:
        click.echo(f"warning: {named(warning, names)}", err=True)
