"""`fabric-fl round`: list a task's rounds, or watch them live.

In a round, the selected trainers submit commitments to their updates, and reveal the updates, usually after the round
is sealed. Validators then aggregate them. When a quorum of `q` attests the same result, it is committed as model number
`j`.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from fabric_fl.aggregation.millionths import NUM_EXAMPLES, examples_in, is_capped, metric_values
from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.group import CommandGroup
from fabric_fl.cli.support.live_output import LiveLines
from fabric_fl.cli.support.names import echo, with_names
from fabric_fl.cli.support.output import Output, with_decimals, with_output
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.ledger.display_names import joined, organisations

if TYPE_CHECKING:
    from fabric_fl.reporting.metric_rounding import Rounding
    from fabric_fl.reporting.progress import ReleaseManager, RoundProgress

_COLUMNS = ("ROUND", "MODEL", "STATUS", "SELECTED", "SUBMITTED", "REVEALED", "QUORUM", "DIGEST", "METRICS")


@click.group(name="round", cls=CommandGroup)
def round_() -> None:
    """List and watch a task's rounds."""


@round_.command(name="list")
@click.argument("task")
@with_profile
@with_output
def list_(task: str, profile: Path, out: Output) -> None:
    """List the rounds of TASK."""
    from fabric_fl.reporting.metric_rounding import Rounding
    from fabric_fl.reporting.progress import progress
    from fabric_fl.reporting.target_scale import scale_fields

    with open_session(profile, is_tolerant=True) as session:
        rounds, record = progress(session.ledger, task), session.ledger.task(task)
        rounding = Rounding.read(session.ledger, record)
    rows = (_round_table_row(round_, rounding) for round_ in rounds)
    out.table(_COLUMNS, rows, [with_decimals(round_.to_json()) | scale_fields(record) for round_ in rounds])
    if out.is_json:
        return
    for round_ in rounds:
        if round_.refused:
            echo(f"Round {round_.round}: " + round_.refused + ".")
    if note := rounding.note(name for round_ in rounds for name in round_.values):
        terminal.echo(note)


@round_.command()
@click.argument("task")
@click.option(
    "--tensorboard",
    type=click.Path(path_type=Path, file_okay=False),
    help="Write each model's metrics to this folder, for TensorBoard; needs TensorFlow Federated.",
)
@with_profile
@with_output
def watch(task: str, tensorboard: Path | None, profile: Path, out: Output) -> None:
    """Follow the rounds of TASK until it has ended.

    On a terminal each round has one line, which is updated; elsewhere each change adds a line.
    """
    from fabric_fl.reporting.metric_rounding import Rounding
    from fabric_fl.reporting.progress import watch_and_release
    from fabric_fl.reporting.target_scale import scale_fields

    managers = [] if tensorboard is None else [_tensorboard_writer(tensorboard)]
    with open_session(profile) as session:
        lines, record, names = LiveLines(), session.ledger.task(task), set[str]()
        status_line = _short_status_line if lines.is_live else _full_status_line
        for progress in watch_and_release(session.ledger, task, managers):
            if out.is_json:
                out.line("", with_decimals(progress.to_json()) | scale_fields(record))
            else:
                lines.show(progress.round, with_names(status_line(progress, Rounding.of(record))))
                names.update(progress.values)
        if note := Rounding.read(session.ledger, record).note(names):
            terminal.echo(note, err=True)


def _tensorboard_writer(folder: Path) -> ReleaseManager:
    """Return TensorFlow Federated's writer of metrics for TensorBoard, or raise an error that says how to get it."""
    from fabric_fl.extras import install_command, tff_platform_problem
    from fabric_fl.learning.errors import LearningUnavailableError
    from fabric_fl.learning.tff.runtime import libraries

    try:
        manager: ReleaseManager = libraries().tff.program.TensorBoardReleaseManager(folder)
    except LearningUnavailableError as error:
        way = "Run this command in such an environment" if tff_platform_problem() else f"Run `{install_command('tff')}`"
        raise LearningUnavailableError(
            f"--tensorboard needs TensorFlow Federated. {error.message}",
            remedy=f"{way}, or write the metrics from your job's `on_round`; see `fabric-fl docs own-code`.",
        ) from error
    return manager


def _round_table_row(progress: RoundProgress, rounding: Rounding) -> tuple[object, ...]:
    """Return the cells of one round for the table that `fabric-fl round list` prints."""
    quorum = f"{progress.agreeing}/{progress.q}"
    return (
        *(
            progress.round,
            progress.j,
            progress.status,
            organisations(progress.selected),
            len(progress.submitted),
            len(progress.revealed),
        ),
        *(quorum, progress.model[:12], _format_round_metrics(progress, rounding)),
    )


def _short_status_line(progress: RoundProgress, rounding: Rounding) -> str:
    """Return a round's status in one short line, for a terminal."""
    from fl_chaincode.records import ABORTED, COMMITTED, OPEN, SEALED, WAITING

    if progress.status == COMMITTED:
        measured = (
            f"{rounding.label(name)} {metric_text(name, value, rounding)}"
            if is_capped(value) or rounding.is_stepped(name, value)
            else f"{rounding.label(name)} {value:.3g}"
            for name, value in metric_values(progress.metrics).items()
        )
        return ", ".join((f"round {progress.round}: model {progress.j} committed", *measured))
    if progress.status == WAITING:
        return f"round {progress.round}: " + progress.awaits
    if progress.status == OPEN:
        trained = f"{len(progress.submitted)} of {len(progress.selected)} have trained"
        missing = [trainer for trainer in sorted(progress.selected) if trainer not in progress.submitted]
        waits = "; waits for " + organisations(missing) if progress.submitted and missing else ""
        return f"round {progress.round}: {trained}" + waits
    if progress.status == ABORTED:
        return joined("; ", filter(None, (f"round {progress.round}: aborted, without a model", progress.refused)))
    state = "being checked" if progress.status == SEALED else progress.status
    return f"round {progress.round}: {state}, {progress.agreeing} of {progress.q} equal results so far"


def _full_status_line(progress: RoundProgress, rounding: Rounding) -> str:
    parts = [
        f"round {progress.round} for model {progress.j}: {progress.status}",
        *_details(progress),
        _format_round_metrics(progress, rounding),
        progress.refused,
    ]
    return joined("; ", filter(None, parts))


def _details(progress: RoundProgress) -> Iterator[str]:
    """Yield short phrases for a round's status line, such as "2 of 3 submitted" or "2 validators agree, quorum 3"."""
    from fl_chaincode.records import OPEN, WAITING

    if progress.status == WAITING:
        yield progress.awaits or "not all trainers have joined"
        return
    if progress.status == OPEN:
        yield organisations(progress.selected) + " train"
    if progress.model:
        yield f"model {progress.model[:12]}"
    yield f"{len(progress.submitted)} of {len(progress.selected)} submitted"
    if progress.awaits:
        yield progress.awaits
    if len(progress.revealed) != len(progress.submitted):
        yield f"{len(progress.revealed)} revealed"
    if progress.status != OPEN:
        yield f"{progress.agreeing} validators agree, quorum {progress.q}"


def _format_round_metrics(progress: RoundProgress, rounding: Rounding) -> str:
    values = metric_values(progress.metrics)
    listed = " ".join(f"{rounding.label(name)} {metric_text(name, value, rounding)}" for name, value in values.items())
    examples = examples_in(progress.metrics)
    return listed if examples is None else f"{listed} on {examples} examples"


def metric_text(name: str, value: float, rounding: Rounding | None = None) -> str:
    """Format a metric's float value for display. A value at the ledger's cap is shown as a lower bound."""
    from fabric_fl.reporting.metric_rounding import EXACT

    if name == NUM_EXAMPLES:
        return f"{value:.0f}"
    return f"≥{value:.0f} (capped)" if value > 0 and is_capped(value) else (rounding or EXACT).text(name, value)
