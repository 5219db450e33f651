"""Which model a command takes where people do not name one: the best, and they are told if it is not the newest."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger


def model_to_take(ledger: FLLedger, task: str, number: int | None) -> int:
    """Return the number of the model to take.

    Args:
        ledger: The contract.
        task: Whose model.
        number: What people said; None for the best one.
    """
    from fabric_fl.reporting.best_model import number_to_use

    if number is not None:
        return number
    best, newest = number_to_use(ledger, task), ledger.latest_model(task).j
    if best != newest:
        click.echo(
            f"This is model {best}, the best one by its loss. `--number {newest}` takes the newest one.", err=True
        )
    return best
