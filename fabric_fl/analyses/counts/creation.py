"""Create the preliminary task that sums all organisations' column histograms, and add them to the main task's draft.

The histograms are the initial counts, from which the main task's scaling follows.
"""

from __future__ import annotations

from dataclasses import replace

from fabric_fl.aggregation import encode
from fabric_fl.analyses.counts.earlier_counts import columns_to_leave_out, subtractable_tasks, with_earlier_counts
from fabric_fl.analyses.counts.task import counting_spec, describe_counts, totals_of
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.data import DataSpec
from fabric_fl.data.schema import Number, Schema
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.taskgroup import Question, counted_task, require_not_ended
from fabric_fl.models import CommittedModels
from fabric_fl.reporting.model_quality import terms_of
from fabric_fl.reporting.series_names import following_name, newest_of
from fabric_fl.tasks.create import raise_if_warning_is_error
from fabric_fl.tasks.resolve import task_of
from fabric_fl.tasks.taskfile import TaskDraft
from fl_chaincode.errors import FLError
from fl_chaincode.records import Task


def count_data(ledger: FLLedger, store: BlobStore, reader: BlobReader, draft: TaskDraft) -> TaskDraft | None:
    """Return a task draft completed with histograms of all organisations' columns; None until these are committed.

    The histograms (initial counts) determine how numeric columns are standardised. They come from a preliminary
    counting task, which the first call creates. A draft is returned unchanged if it has no schema, is a linked
    analysis, already has counts (as a copy of another task does), or has a schema that says how all numbers are scaled.
    A training task does without any counts that could reveal a member's totals, as `earlier_counts.py` describes.

    Raises:
        LedgerRefused: The contract refuses the counting task.
        WarningError: The user has made one of the task's warnings an error. No counting task is created.
        FabricFLError: The counts are for another schema, or the model cannot be built from them.
    """
    if "data" not in draft.spec:
        return draft
    terms = DataSpec.from_text(draft.spec["data"])
    if terms.crossing is not None or terms.counts is not None or _scaled_by_schema(draft, terms.schema):
        return draft
    schema = terms.schema
    task = Question(ledger, draft.spec["id"]).counts  # This also finds a task that an earlier version created.
    if task is None:
        created = terms_of(existing.data) if (existing := ledger.find_task(draft.spec["id"])) else None
        if created is not None and created.uncounted == terms.uncounted:  # It was created without counts of its own.
            return draft.with_terms(replace(terms, counts=created.counts, counted=created.counted))
        draft = draft.as_new()  # It may still follow a plain task that it replaces.
        raise_if_warning_is_error(draft)
        kind, without = kind_of(draft.spec["model"]["kind"]), set[str]()
        if kind.is_trained and (others := _subtractable_tasks(ledger, draft, terms)):
            without = columns_to_leave_out(terms, others)
            if (scaled := with_earlier_counts(ledger, terms, others)) or len(without) == len(schema.columns):
                return draft.with_terms(scaled or terms)
        described = describe_counts(schema, kind.counts, without)
        spec = counting_spec(draft.spec, described.to_spec(store.put(encode(described.initial))), schema, kind.counts)
        task = ledger.create_task(spec | {"data": terms.uncounted.to_text()})
    name = task.id
    if task.data != terms.uncounted.to_text():
        raise FabricFLError(
            f"the initial counts of {name} are for other columns than {draft.spec['id']} now has",
            code="FL-DATA-COUNTED",
            remedy="Give the task another id in its file: the records are then counted again. Or restore the earlier "
            "schema.",
        )
    newest = ledger.latest_model(name)
    require_not_ended(ledger, task)
    if not newest.j:  # Model 0 is the initial one, so no counts are committed yet.
        return None
    totals = totals_of(CommittedModels(ledger, reader, task).read(newest.j), len(newest.included), schema)
    return draft.with_terms(replace(terms, counts=totals, counted=name))


def _subtractable_tasks(ledger: FLLedger, draft: TaskDraft, terms: DataSpec) -> list[Task]:
    spec = counting_spec(draft.spec, describe_counts(terms.schema).encoded()[0], terms.schema)
    try:
        return subtractable_tasks(ledger, task_of(spec | {"data": terms.uncounted.to_text()}))
    except FLError:  # The contract says what is wrong with such a task.
        return []


def _scaled_by_schema(draft: TaskDraft, schema: Schema) -> bool:
    """Return whether a task can skip the preliminary task that computes histograms of all organisations' columns.

    A neural network needs the histograms only to standardise numeric columns, so it can skip them if the schema gives
    each such column a typical range (`usual`) to standardise by. A schema without numeric columns needs no scaling. Its
    histograms are still computed, as a summary of the data, unless the task uses differential privacy.
    """
    if not kind_of(draft.spec["model"]["kind"]).metrics:  # Kinds without training metrics, such as analyses, need them.
        return False
    numbers = any(isinstance(column, Number) for column in schema.columns)
    return not schema.unscaled and (numbers or "privacy" in draft.spec)


def count_for_replacement(ledger: FLLedger, store: BlobStore, reader: BlobReader, draft: TaskDraft) -> TaskDraft | None:
    """Add histograms of the organisations' data to the draft of a task that replaces another, and return the draft.

    The old task's histograms are reused if the table schema is the same. Otherwise a preliminary task is started to
    compute them, and the result is None until it has done so. A draft that needs no histograms is returned as it is.

    Raises:
        The same errors as `count_data`.
    """
    old = newest_of(ledger, draft.spec["id"])
    if old is None or old.data is None or "data" not in draft.spec:
        return count_data(ledger, store, reader, draft)
    before, now = DataSpec.from_text(old.data), DataSpec.from_text(draft.spec["data"])
    # `count_data` finds a task's histograms by its ID, so the draft borrows the ID under which they were or are made.
    counting = ledger.find_task(before.counted) if before.counted is not None else None
    is_for_these_columns = counting is not None and counting.data == before.uncounted.to_text()
    known = counted_task(before.counted or "") if is_for_these_columns else old.id
    name = known if before.schema == now.schema else following_name(old.id, draft.spec["id"])
    ready = count_data(ledger, store, reader, replace(draft, spec=draft.spec | {"id": name}))
    return None if ready is None else replace(ready, spec=ready.spec | {"id": draft.spec["id"]})
