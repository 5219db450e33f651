"""Choose a task's best model for a command, unless the user names another with `--number`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger


def choose_model_number(ledger: FLLedger, task: str, number: int | None) -> int:
    """Return `number`, or else the best model's number, with a note on stderr if that is not the newest."""
    from fabric_fl.reporting.best_model import number_to_use

    if number is not None:
        return number
    best, newest = number_to_use(ledger, task), ledger.latest_model(task).j
    if best != newest:
        click.echo(
            f"This is model {best}, the best one by its loss. `--number {newest}` takes the newest one.", err=True
        )
    return best
