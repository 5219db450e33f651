"""`fabric-fl models`: list, fetch and export committed models, and predict with them."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from contextlib import nullcontext
from functools import partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING

import click

from fabric_fl.cli.calculator import calculator
from fabric_fl.cli.data import with_reading
from fabric_fl.cli.models_check import check
from fabric_fl.cli.support.allow_option import with_allow
from fabric_fl.cli.support.bestmodel import choose_model_number
from fabric_fl.cli.support.files import new_file
from fabric_fl.cli.support.group import Group
from fabric_fl.cli.support.output import Output, label, with_output
from fabric_fl.cli.support.revocation_warning import warn_revoked
from fabric_fl.cli.support.saved_data_args import SavedDataOptions
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.learning.model_kind import Export
from fabric_fl.learning.registry import export_forms, export_of, kind_of
from fabric_fl.ledger.display_names import organisations
from fabric_fl.plugins import import_object

if TYPE_CHECKING:
    from fabric_fl.data import ReadingOptions


@click.group(cls=Group)
def models() -> None:
    """List, show, use, check and export committed models."""


models.add_command(check)
models.add_command(calculator)


@models.command(name="list")
@click.argument("task")
@with_profile
@with_output
def list_(task: str, profile: Path, out: Output) -> None:
    """List the committed models of TASK. Number 0 is the initial model."""
    with open_session(profile, is_tolerant=True) as session:
        listed = session.ledger.models(session.ledger.task(task).id)
    # `j` is the model's number, and `included` the organisations whose updates it contains.
    rows = [
        (model.j, model.round, organisations(model.included), organisations(model.attested_by), model.digest[:16])
        for model in listed
    ]
    out.table(("NUMBER", "ROUND", "UPDATES OF", "ATTESTED BY", "DIGEST"), rows, [model.to_json() for model in listed])


@models.command()
@click.argument("task")
@with_profile
@with_output
def latest(task: str, profile: Path, out: Output) -> None:
    """Show the newest committed model of TASK."""
    with open_session(profile, is_tolerant=True) as session:
        model = session.ledger.latest_model(task)
    record = model.to_json()
    shown = record | {"included": organisations(model.included), "attested_by": organisations(model.attested_by)}
    out.table(("FIELD", "VALUE"), [(label(name), value) for name, value in shown.items() if name != "schema"], record)


@models.command(hidden=True)
@click.argument("task")
@click.option(
    "--number", type=click.IntRange(0), help="Number of the model, 0 for the initial one; default: the newest."
)
@click.option("--out", "target", required=True, type=click.Path(path_type=Path, dir_okay=False), help="File to write.")
@with_profile
@with_output
def fetch(task: str, number: int | None, target: Path, profile: Path, out: Output) -> None:
    """Fetch a committed model of TASK, verify it and write it; `sha256sum` prints the digest on the ledger."""
    from fabric_fl.models import CommittedModels

    with new_file(target) as file, open_session(profile) as session:
        wanted = session.ledger.latest_model(task).j if number is None else number
        weights = CommittedModels(session.ledger, session.reader, session.ledger.task(task)).weights(wanted)
        shutil.copyfile(weights.path, file)
        warn_revoked(session.ledger, task, wanted)
    value = {"task": task, "model": wanted, "digest": weights.digest, "size": weights.size, "file": str(target)}
    out.text(f"{weights.digest}  {target}", value)


@models.command()
@click.argument("task")
@click.option("--number", type=click.IntRange(0), help="Number of the model, 0 for the initial one; default: the best.")
@click.option(
    "--as",
    "form",
    type=click.Choice(list(export_forms())),
    help="The format: for Keras, PyTorch (its whole state), ONNX, XGBoost, TFF or arrays. Default: by the extension.",
)
@click.option(
    "--out", "target", required=True, type=click.Path(path_type=Path), help="A file; with --as tff a new folder."
)
@with_allow
@with_profile
@with_output
def export(task: str, number: int | None, form: str | None, target: Path, profile: Path, out: Output) -> None:
    """Export a committed model of TASK, for use without fabric-fl or without a network.

    For the very bytes whose digest is on the ledger, run `models fetch TASK --out FILE`.
    """
    is_chosen, form = form is not None, form or _format_of(target, export_forms(), "keras")
    _require_fitting(target, form)
    from fabric_fl.aggregation import read_model, read_state
    from fabric_fl.models import CommittedModels

    is_file = bool(export_forms()[form].suffix)
    with new_file(target) if is_file else nullcontext(target) as place:
        with open_session(profile) as session:
            record = session.ledger.task(task)
            if not is_chosen:  # The extension is not enough: several kinds of model export .safetensors files.
                form = _format_of(target, kind_of(record.model.kind).exports, form)
            exported = export_of(record.model.kind, form)
            if exported.state and number is None:  # Optimizer state is for resuming, so use the newest model.
                number = session.ledger.latest_model(task).j
            wanted = choose_model_number(session.ledger, task, number)
            committed = CommittedModels(session.ledger, session.reader, record)
            weights = committed.weights(wanted)
            state = committed.files(wanted).state if exported.state else None
            warn_revoked(session.ledger, task, wanted)
        model = read_model(weights.path, weights.digest, weights.size)
        value = {"task": task, "model": wanted, "digest": weights.digest}
        step = None if state is None else read_state(state.path, state.digest, state.size)
        written = import_object(exported.write)(place, record, wanted, model, step)
    value |= {"file": str(target)} if is_file else {"folder": str(target), "version": wanted}
    out.text(f"{weights.digest}  {target if is_file else written}", value)


def _format_of(target: Path, forms: Mapping[str, Export], otherwise: str) -> str:
    """Return the export format that matches the file's extension, or `otherwise`."""
    return next((name for name, form in forms.items() if form.suffix == target.suffix != ""), otherwise)


def _require_fitting(target: Path, form: str) -> None:
    """Reject an output path that does not suit the export format, before anything is fetched.

    Raises:
        BadParameter: The extension is wrong, or the parent folder does not exist.
    """
    wrong = None
    forms = export_forms()
    suffix = forms[form].suffix
    if suffix and target.suffix != suffix:  # Keras chooses the format by the extension.
        wrong = f"the file's name ends in {suffix}"
    elif not suffix and target.suffix and target.suffix in {other.suffix for other in forms.values()}:
        wrong = f"with --as {form} it is a folder, not a {target.suffix} file"
    elif not suffix and not target.absolute().parent.is_dir():
        wrong = f"there is no folder {target.absolute().parent}"
    if wrong is not None:
        raise click.BadParameter(wrong, param_hint="--out")


@models.command()
@click.argument("task")
@click.option("--data", required=True, type=click.Path(path_type=Path), help="A table of new records.")
@click.option(
    "--out",
    "target",
    required=True,
    type=click.Path(path_type=Path, dir_okay=False),
    help="The file to write: .xlsx, or else CSV.",
)
@click.option("--number", type=click.IntRange(0), help="Number of the model; default: the best.")
@with_reading
@with_allow
@with_profile
@with_output
def predict(
    task: str, data: Path, target: Path, number: int | None, reading: ReadingOptions, profile: Path, out: Output
) -> None:
    """Add the predictions of a committed model of TASK to a table.

    The table needs the columns that the model was trained on, and may have others. The headers and units that you
    passed to `participant run` apply here, too.
    """
    import numpy as np

    from fabric_fl.data.formats.export import csv_line, write_workbook
    from fabric_fl.data.reader import numbered_rows
    from fabric_fl.learning.models.prediction import predict_table, prediction_reading
    from fabric_fl.learning.trainer import TrainingTask
    from fabric_fl.models import CommittedModels
    from hlf.profile import ConnectionProfile

    with new_file(target) as file:
        with open_session(profile) as session:
            record = session.ledger.task(task)
            wanted = choose_model_number(session.ledger, task, number)
            model = CommittedModels(session.ledger, session.reader, record).read(wanted)
            warn_revoked(session.ledger, task, wanted)
        own = SavedDataOptions.kept(ConnectionProfile.load(profile).participant.private, task)
        usual = None if own is None else own.reading  # how the training table was read: the defaults for this one
        table, predictions = predict_table(TrainingTask.from_spec(record), model, data, reading, usual)
        schema, reading = prediction_reading(TrainingTask.from_spec(record), data, reading, usual)
        layout, header, rows = numbered_rows(data, schema, reading)
        # Spreadsheets that use decimal commas separate fields with semicolons.
        separator, mark = (";", ",") if layout.has_commas else (",", ".")
        names = [f"{schema.target}: {'predicted' if name == schema.target else name}" for name in predictions]
        indices = {number: index for index, number in enumerate(table.rows.tolist())}
        is_workbook = target.suffix.lower() == ".xlsx"
        written = _round_to_4_significant_digits if is_workbook else partial(_format_number, mark=mark)
        records = (
            [*row, *(written(values[indices[number]]) for values in predictions.values())]
            for number, row in rows
            if number in indices
        )
        cells = chain([[*header, *names]], records)
        if is_workbook:
            write_workbook(file, {"predictions": cells})
        else:
            with file.open("w", encoding="utf-8-sig", newline="") as text:  # Excel needs the BOM to detect UTF-8.
                text.writelines(csv_line(*row, separator=separator) for row in cells)
    lacking = int(np.isnan([*predictions.values()]).any(axis=0).sum())
    lines = [f"{target} has the predictions of model {wanted} of {task} for {len(table)} records.", *table.notes]
    if lacking:
        why = "lack a value that the model needs, or have one that does not fit"
        lines[0] += f" {lacking} of them {why}: their predictions are empty."
    value = {"task": task, "model": wanted, "records": len(table), "without": lacking, "file": str(target)}
    out.text("\n".join(lines), value | {"notes": list(table.notes)})


def _round_to_4_significant_digits(value: float) -> float:
    return float(f"{value:.4g}")


def _format_number(value: float, mark: str) -> str:
    return "" if value != value else f"{value:.4g}".replace(".", mark)  # noqa: PLR0124 - not a number
