"""Warm start: use an earlier task's committed model as a new task's initial model (`model: {from: TASK}`)."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from fabric_fl.data import DataSpec
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.registry import kind_of
from fabric_fl.models import CommittedModel, CommittedModels
from hlf.osutil.strictyaml import Field

if TYPE_CHECKING:
    from fabric_fl.blobs import BlobReader
    from fabric_fl.ledger import FLLedger

Fetch = Callable[[str, int | None], CommittedModel]
"""Returns a task's committed model by its number, or the newest for None."""


def fetch_model(ledger: FLLedger, reader: BlobReader, task: str, number: int | None) -> CommittedModel:
    """Return a task's committed model by its number, or the newest for None.

    Raises:
        FabricFLError: There is no such model, or no store has it any more.
    """
    record = ledger.task(task)
    chosen = ledger.latest_model(task).j if number is None else number
    models = CommittedModels(ledger, reader, record)
    committed = models.record(chosen)
    return CommittedModel(record, chosen, committed.digest, models.read(chosen), committed.lengths)


def exists(task: str, fetch: Fetch | None) -> bool:
    """Return whether a task exists, by trying to fetch its initial model; False on any failure, or without `fetch`."""
    try:
        return fetch is not None and fetch(task, 0) is not None
    except FabricFLError:
        return False


def names_earlier_model(model: Field | None) -> bool:
    """Return whether a task file's `model` field has the key `from`, which starts from an earlier task's model."""
    return model is not None and model.is_mapping and "from" in dict(model.named(r".+", "the name of a field"))


def earlier_model(model: Field, fetch: Fetch | None) -> tuple[ModelDescription, DataSpec | None, CommittedModel]:
    """Fetch the earlier task's model from which a new task starts, as named by `model: {from: TASK}` in a task file.

    Return the model's architecture and weights, the earlier task's `DataSpec` (its table schema) or None, and the
    committed model.

    Raises:
        TaskFileError: The field names no model that can be trained further.
    """
    fields = model.mapping(("from",), ("number",))
    if fetch is None:
        raise fields["from"].error("this needs the ledger: use `fabric-fl task create FILE` or `me.create_task`")
    number = fields["number"].integer(0, 1_000_000) if "number" in fields else None
    try:
        committed = fetch(fields["from"].word(r".+", "the ID of a task"), number)
    except FabricFLError as error:
        if error.code not in ("FL-TASK-UNKNOWN", "FL-MODEL-UNKNOWN"):
            raise
        raise model.error(error.message) from error
    task, spec = committed.task, committed.task.model
    if not kind_of(spec.kind).continues:
        raise fields["from"].error(f"{task.id} has a model of the kind {spec.kind}, which cannot be trained further")
    described = ModelDescription(spec.kind, spec.architecture, spec.loss, committed.weights)
    return described, None if task.data is None else DataSpec.from_text(task.data), committed
