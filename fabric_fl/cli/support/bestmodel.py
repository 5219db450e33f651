"""Choose a task's best model for a command, unless the user names another with `--number`."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

import click

from fabric_fl.cli.support import terminal

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger

F = TypeVar("F", bound=Callable[..., Any])


def with_metric(command: F) -> F:
    """Give the command the options --by and --direction, as its arguments `metric` and `direction`."""
    by = click.option("--by", "metric", metavar="METRIC", help="Take the best model by this metric, not by the loss.")
    direction = click.option(
        "--direction",
        type=click.Choice(["min", "max"]),
        help="Whether the lowest or the highest value is the best; needed only for a metric of your own.",
    )
    return by(direction(command))


def choose_model_number(
    ledger: FLLedger, task: str, number: int | None, metric: str | None = None, direction: str | None = None
) -> int:
    """Return `number`, or else the best model's number, with notes on stderr if the user may have meant another."""
    from fabric_fl.learning.errors import OptionError
    from fabric_fl.learning.registry import kind_of
    from fabric_fl.reporting.best_model import number_to_use

    if number is not None:
        if metric or direction:
            raise click.UsageError("--number and --by both choose the model: give one of them.")
        return number
    best, newest = number_to_use(ledger, task, metric, direction), ledger.latest_model(task).j
    if best != newest:
        by = metric or "loss"
        terminal.echo(
            f"This is model {best}, the best one by its {by}. `--number {newest}` takes the newest one.", err=True
        )
    record = ledger.task(task)
    if metric is None and record.stop is not None and not kind_of(record.model.kind).is_analysis:
        with suppress(OptionError):  # No validator may have measured that metric.
            if (other := number_to_use(ledger, task, by := record.stop.metric)) != best:
                terminal.echo(f"{task} stops by {by}, and by that model {other} is the best: `--by {by}`.", err=True)
    return best
