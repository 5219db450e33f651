"""`fabric-fl models check`: external validation of a committed model on the organisation's own patients."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

import click

from fabric_fl.cli.data import with_reading
from fabric_fl.cli.support.allow_option import with_allow
from fabric_fl.cli.support.bestmodel import choose_model_number
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.revocation_warning import warn_revoked
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.workspace.saved_data_options import SavedDataOptions

if TYPE_CHECKING:
    from fabric_fl.data import ReadingOptions


@click.command()
@click.argument("task")
@click.option("--data", required=True, type=click.Path(path_type=Path), help="A table of records with known outcomes.")
@click.option("--number", type=click.IntRange(1), help="Number of the model; default: the best.")
@click.option(
    "--sign", is_flag=True, help="Publish the result on the ledger, in rounded numbers. It cannot be removed."
)
@with_reading
@with_allow
@with_profile
@with_output
def check(
    task: str, data: Path, number: int | None, sign: bool, reading: ReadingOptions, profile: Path, out: Output
) -> None:
    """Check a committed model of TASK on your own patients.

    Everything is computed here, and nothing leaves this computer without --sign.
    """
    from fabric_fl.analyses.jobs.external_validation import check_model
    from fabric_fl.analyses.text.validation_text import SIGNING_NOTICE, checked_by_others, sign_check
    from fabric_fl.learning.trainer import TrainingTask
    from fabric_fl.models import CommittedModels
    from hlf.profile import ConnectionProfile

    own = SavedDataOptions.kept(ConnectionProfile.load(profile).participant.private, task)
    with open_session(profile) as session:
        record = session.ledger.task(task)
        models = CommittedModels(session.ledger, session.reader, record)
        wanted = choose_model_number(session.ledger, task, number)
        model, committed = models.read(wanted), models.record(wanted)
        warn_revoked(session.ledger, task, wanted)
        usual = None if own is None else own.reading  # how the training table was read: the defaults for this one
        validation, notes = check_model(TrainingTask.from_spec(record), model, data, reading, usual)
        signed = sign_check(session.ledger, session.msp_id, committed, validation) if sign else None
        others = checked_by_others(record, committed.digest, session.ledger.validations(task))
    lines = [validation.sentence, *notes, others]
    if signed is None:
        lines.append(f"Nothing has been sent. --sign publishes the result on the ledger. {SIGNING_NOTICE}")
    elif session.msp_id in record.trainers:
        lines.append("It is signed. You have trained this model, so this does not count as an independent check.")
    else:
        lines.append("It is signed.")
    value = {
        "task": task,
        "model": wanted,
        "digest": committed.digest,
        **asdict(validation),
        "seen": validation.observed,
    }
    out.text("\n".join(lines), value | {"notes": list(notes), "signed": None if signed is None else signed.to_json()})
