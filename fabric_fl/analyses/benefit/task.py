"""Define the follow-up task that sums the held-out errors of the federated and local models, by secure aggregation.

In this one-round benefit task, each organisation compares the global model with its own on held-out records. Only
the sums of `Differences` leave it, and only their total over all organisations is readable. The held-out patients must
be the same as an earlier analysis's, or differ in at least the minimum cell size: otherwise the difference of two
totals would reveal single patients. `prepare` excludes records to ensure that.
"""

from __future__ import annotations

import json
from dataclasses import astuple, fields
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors, encode
from fabric_fl.data import DataSpec, Table
from fabric_fl.disclosure.records.differencing_guard import DifferencingGuard
from fabric_fl.disclosure.records.populations import Patients
from fabric_fl.disclosure.records.record_hashes import RecordHashes
from fabric_fl.jobs.tabular.comparison.holdout_predictions import HoldoutPredictions
from fabric_fl.jobs.tabular.comparison.paired_test import Differences
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.registry import KINDS, kind_of
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.ledger.taskgroup import BENEFIT, benefit_id, question_name
from fabric_fl.notices import apply_filters, coded
from fl_chaincode.records import Task
from hlf.osutil.json_files import read_json, write_json

SHARED = ("trainers", "validators", "q", "patience_s", "horizon_rounds", "purpose")
"""The fields that a follow-up task copies from the task before it."""
_FILE = "worth.json"
BITS, WIDTH = 40, 12
"""The fraction bits of each sum, and the number of digits in which it is sent."""
_COUNT = len(fields(Differences))


def allows_benefit(task: Task) -> bool:
    """Return whether a task's settings allow a follow-up task to compare its global model with local models.

    That comparison publishes held-out errors summed over all organisations. The task must use secure aggregation, and a
    model that predicts held-out records of tables. It must not be a linked analysis, and must not have opted out of the
    comparison with `worth: false`. Nor may it use differential privacy, because its privacy budget would not cover the
    published sums.
    """
    return (
        task.worth is None  # None means that the task has not opted out.
        and task.masking is not None
        and task.data is not None
        and task.privacy is None
        and task.crossing is None
        and bool(kind_of(task.model.kind).outputs)
        and kind_of(task.model.kind).holds_out
    )


def initial_model() -> bytes:
    """Return the encoded all-zero initial model of the task that sums federated and local models' held-out errors."""
    return encode(_zero_model())


def _zero_model() -> ModelBlob:
    """Return the all-zero initial model of the task that adds up the organisations' held-out prediction errors.

    The model predicts nothing. Its weights only carry the error sums, each split into digits, with one weight per
    digit.
    """
    return ModelBlob(Tensors.in_order([("sums", np.zeros(_COUNT * WIDTH, np.float32))]))


def benefit_spec(task: Task, number: int) -> dict[str, Any]:
    """Return the specification, for tasks:Create, of a follow-up task that compares a global model with local ones.

    Args:
        task: The finished task.
        number: The number of the model to evaluate.
    """
    architecture = json.dumps({"model": number, "organisations": len(task.trainers)}, separators=(",", ":"))
    described, _ = ModelDescription(BENEFIT, architecture, "none", _zero_model()).encoded()
    record = task.to_json()
    return {name: record[name] for name in SHARED if record.get(name) is not None} | {
        **KINDS[BENEFIT].fixed(len(task.trainers)),
        "schema": 1,
        "id": benefit_id(task.id),
        "model": described,
        "data": task.data,
    }


def evaluated_model(benefit_task: Task) -> int:
    """Return the sequence number of the global model that a follow-up task compares with the local models."""
    return int(json.loads(benefit_task.model.architecture)["model"])


def prepare(private: Path, benefit_task: Task, predictions: HoldoutPredictions | None, held: Table | None) -> str:
    """Sum the federated and the local model's errors on held-out records, and save the sums for sending later.

    If sums were already saved for this task, nothing is done. If too few held-out people can be used without revealing
    individuals, zeros are saved. The result is a notice that tells the organisation's staff why records were not used,
    or "".

    Args:
        private: The organisation's private folder.
        benefit_task: The follow-up task that adds up all organisations' sums.
        predictions: Both models' predictions for the held-out records; None if none are held out.
        held: The held-out records.
    """
    file = private / benefit_task.id / _FILE
    if file.exists():
        return ""
    notice, sums = "", Differences(*[0.0] * _COUNT)
    if predictions is not None and held is not None:
        least = held.schema.least
        population = DataSpec.from_text(benefit_task.data or "").population
        guard = DifferencingGuard(private).about(Patients.as_answered(population, private, held.schema.target))
        name = "\n".join((benefit_task.id, benefit_task.model.architecture, benefit_task.data or ""))
        hashes = RecordHashes.of_table(guard.hasher, held, [column.name for column in held.schema.columns])
        try:
            with guard.locked():
                choice = guard.choose(name, hashes, least)
                notice, taken = choice.why, predictions.take(choice.taken)
                if len(np.unique(taken.people)) < least:
                    notice = (
                        f"Your organisation has fewer than {least} held-out people, so it adds nothing to the benefit."
                    )
                else:
                    _raise_if_error(notice)  # `begin` records these people as used, which restricts later analyses.
                    guard.begin(name, benefit_task.id, hashes.take(choice.taken), least, compare=False)
                    sums = taken.differences()
        except DataError as error:
            notice = f"Your organisation's held-out records add nothing to the benefit: {error.message}."
    _raise_if_error(notice)
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_json(file, astuple(sums), durable=True)
    return notice


def _raise_if_error(notice: str) -> None:
    """Apply the filters before anything is stored, so that the call can be repeated with a corrected table."""
    apply_filters(coded("FL-WARN-WITHHELD-METRICS", notice))


def saved_sums(private: Path, task: TrainingTask) -> list[float]:
    """Load the summed prediction errors of the federated and the local model on the held-out records.

    Raises:
        DataError: `prepare` has not saved them for this task, or the file is unreadable.
    """
    file = private / task.id / _FILE
    command = f"`fabric-fl participant run {question_name(task.id, BENEFIT)} --data FILE`"
    if not file.exists():
        raise DataError(
            "the models were not compared here yet", code="FL-DATA-FILE", remedy=f"As before, run {command}."
        )
    error = partial(DataError, code="FL-DATA-FILE")
    remedy = f"Restore it from a backup. Or delete it, and run {command}."
    return read_json(file, lambda sums: [float(each) for each in sums], error=error, remedy=remedy)
