"""Fetch the updates of aborted rounds, so that scoring can detect members that copy them in the repeated round."""

from __future__ import annotations

from collections.abc import Iterator

from fabric_fl.aggregation import UpdateInput
from fabric_fl.aggregation.codec import update_header, with_any_salt
from fabric_fl.aggregation.inputs import expected_header
from fabric_fl.blobs import BlobUnavailableError
from fabric_fl.jobs.context import JobContext
from fl_chaincode.records import Round


def aborted_updates(context: JobContext, round_: Round) -> list[list[UpdateInput]]:
    """Fetch the updates of the aborted rounds that tried to produce this round's model: one list each, oldest first.

    Nothing is fetched for a masked round, because its individual updates cannot be read.
    """
    if round_.groups is not None:
        return []
    numbers = range(context.models.record(round_.j - 1).round + 1, round_.number)
    runs = (context.ledger.round(context.task.id, number) for number in numbers)
    # Trainers release their files only after a round has stopped accepting updates (`run.set`).
    return [list(_fetch_round_updates(context, run)) for run in runs if run.set]


def _fetch_round_updates(context: JobContext, run: Round) -> Iterator[UpdateInput]:
    """Yield a round's revealed updates that can be fetched and have the expected size and header."""
    layout = context.models.layout(run.j - 1)
    for _, reveal in context.ledger.updates(context.task.id, run.number):
        if reveal is None:
            continue
        facts = expected_header(context.task, run, reveal.participant, reveal.num_examples)
        header = update_header(facts, layout, context.task.quantisation.wide)
        if reveal.size != header.file_size:
            continue
        try:
            sources = context.models.sources([reveal.participant, *run.validators])
            path = context.reader.fetch(reveal.digest, reveal.size, sources)
        except BlobUnavailableError:  # The usual cause of the abort.
            continue
        expected = header.encode()
        with path.open("rb") as file:
            is_own = with_any_salt(file.read(len(expected))) == expected  # A member can publish another's digest.
        if is_own:
            yield UpdateInput(reveal.participant, path, reveal.digest, reveal.size, reveal.num_examples)
