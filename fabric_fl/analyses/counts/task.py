"""The preliminary one-round task that sums all organisations' column histograms, called the initial counts.

Each organisation's update is its own counts with weight 1, so that quorum, audit and masking (secure aggregation) work
unchanged. The committed model is their mean; multiplying by the number of organisations and rounding gives the totals.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.data import DataSpec, Schema, TableError
from fabric_fl.data.counts import Counts, count, count_rounded, join, split, width
from fabric_fl.data.random_rounding import keyed_uniform
from fabric_fl.data.words import heading
from fabric_fl.disclosure.records.history_store import AnalysisHistory
from fabric_fl.disclosure.records.populations import patients_of
from fabric_fl.disclosure.sums.populations import uncounted_in
from fabric_fl.learning.errors import DataError, ModelError
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.privacy.keys import own_key
from fabric_fl.learning.registry import KINDS
from fabric_fl.learning.tabular.local_table import OwnTable, needs_log_error
from fabric_fl.learning.trainer import Trainer, TrainingTask, TrainResult, abilities
from fabric_fl.ledger.taskgroup import COUNTS, counts_id
from hlf.osutil.atomic_write import READABLE
from hlf.osutil.json_files import read_json, write_json

__all__ = ["CountsTrainer", "counting_spec", "describe_counts", "totals_model", "totals_of"]

_F = KINDS[COUNTS].task["quantisation"]["f"]


def describe_counts(schema: Schema, version: int = 1, without: Collection[str] = ()) -> ModelDescription:
    """Return the model description for the task that sums column histograms. Its "model" is a vector of counts, all 0.

    `version` is the counting method: 1 publishes small counts as 0, and 2 rounds all counts to multiples of three.
    For the columns in `without`, all organisations send zeros.
    """
    length = sum(width(column) for column in schema.columns)
    architecture: dict[str, Any] = {"length": length} | ({"v": version} if version > 1 else {})
    architecture |= {"without": sorted(without)} if without else {}
    return ModelDescription(COUNTS, json.dumps(architecture), "none", totals_model([0] * length, 1))


def counting_spec(
    spec: Mapping[str, Any], model: Mapping[str, Any], schema: Schema, version: int = 1
) -> dict[str, Any]:
    """Return the specification of the preliminary task that sums all organisations' column histograms for a main task.

    Args:
        spec: The specification of the main task.
        model: The `model` field of the new specification, which describes a vector with one element per count.
        schema: The schema of all organisations' tables.
        version: The counting method: 1 publishes small counts as 0, and 2 rounds all counts to multiples of three.
    """
    shared = ("schema", "trainers", "validators", "q", "patience_s", "horizon_rounds", "purpose", "start")
    return {name: spec[name] for name in shared if name in spec} | {
        **KINDS[COUNTS].fixed(len(spec["trainers"])),
        "id": counts_id(spec["id"], version),
        "model": dict(model),
        "data": DataSpec(schema).to_text(),
        **({"masking": {"groups": 1}} if spec.get("masking") else {}),
    }


def totals_model(totals: list[int], organisations: int, *, masked: bool = False) -> ModelBlob:
    """Return the aggregated model that a counting task commits if its members' histogram counts add up to `totals`.

    The model's weights are `totals` divided by the number of organisations. With secure aggregation (`masked`), this
    mean is also quantised: a third of 10 is then 3.3330078125.
    """
    mean = np.array(totals, np.float64) / organisations
    if masked:
        mean = np.rint(mean * 2.0**_F) / 2.0**_F
    return ModelBlob(Tensors.in_order([("counts", mean.astype(np.float32))]))


def totals_of(model: ModelBlob, organisations: int, schema: Schema) -> Counts:
    """Decode the combined histogram of each column from a counting task's committed model.

    Raises:
        ModelError: The model does not hold the counts of this schema's columns.
    """
    arrays = model.tensors.arrays()
    if len(arrays) != 1 or arrays[0].shape != (sum(width(column) for column in schema.columns),):
        raise ModelError("the model holds no counts of these columns", code="FL-MODEL-SHAPE")
    totals = np.rint(arrays[0].astype(np.float64) * organisations).astype(np.int64).tolist()
    return split(totals, schema)


def counts_folder(private: Path) -> Path:
    """Return the folder in which an organisation keeps the column histograms that it has sent to tasks."""
    return private / "counts"


class CountsTrainer:
    """A trainer whose update carries the histograms of an organisation's columns; it trains nothing.

    Histograms that were sent once are sent again unchanged, even after records were added: the difference would reveal
    those records.

    Args:
        trainer: The trainer whose table is counted. A trainer that was given arrays cannot take part, because zeros
            would be mistaken for the organisation's counts.
        private: The organisation's private folder, where the histograms are kept.
    """

    def __init__(self, trainer: Trainer, private: Path) -> None:
        self._table: OwnTable | None = abilities(trainer).table
        self._private = private
        self._folder = counts_folder(private)

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        """Compute and save the organisation's column histograms; raise an error if its data cannot provide them.

        The data must be a table that matches the schema and has enough records. Histograms that were saved earlier are
        reused. If small counts are suppressed rather than rounded (version 1 of the counting method), the table is
        checked even if its histograms are reused, because the main task will need it.
        """
        table, terms = self._require_table(task), DataSpec.from_text(task.data or "")
        if terms.population is not None:
            patients = patients_of(terms, table, AnalysisHistory(self._private))
            patients.require_answers()
            patients.remember(self._private)
        self._load_or_compute_counts(task)
        if version_of(task.architecture) == 1:
            table.require_fitting(task.data or "")

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        """Return the organisation's histograms, negated: aggregation subtracts the mean update from the zero model."""
        (name,) = model.tensors.names
        return TrainResult(Tensors({name: -np.array(self._load_or_compute_counts(task), np.float64)}), 1)

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        """Raise `DataError`, because a task that only computes histograms has no model to evaluate."""
        raise DataError("counts are not scored", code="FL-DATA-HOLDOUT")

    def close(self) -> None:
        """Do nothing, because this trainer holds no resources."""

    def _require_table(self, task: TrainingTask) -> OwnTable:
        if self._table is None:
            if DataSpec.from_text(task.data or "").policy is not None:
                raise needs_log_error()
            raise DataError(
                "this task counts the columns of a table, and the trainer was given arrays",
                code="FL-DATA-TYPE",
                remedy="Name the table: `--data FILE.csv`, or NumpyTrainer('FILE.csv') in a program.",
            )
        return self._table

    def _load_or_compute_counts(self, task: TrainingTask) -> list[int]:
        """Return the column histograms to send as a flat list. They are saved once, and reused from then on."""
        schema, version = DataSpec.from_text(task.data or "").schema, version_of(task.architecture)
        try:
            counts, sent_before = counts_to_send(
                self._require_table(task), schema, self._folder, self._private, version
            )
        except TableError as error:
            raise DataError(error.message, code=error.code, remedy=error.remedy) from error
        if not sent_before:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_json(_counts_file(self._folder, schema, version), join(counts, schema), mode=READABLE, durable=True)
        return join(as_sent(counts, task.architecture), schema)


def as_sent(counts: Counts, architecture: str) -> Counts:
    """Return an organisation's histograms, with zeros for the columns that the counting task leaves out."""
    without = set(map(heading, uncounted_in(architecture)))  # As in the comparison with other tasks.
    return {name: (0,) * len(cells) if heading(name) in without else cells for name, cells in counts.items()}


def version_of(architecture: str) -> int:
    """Return the version of the counting method, which a counting task stores in its model's architecture JSON.

    Version 1 suppresses small histogram counts; later versions round every count at random.
    """
    try:
        return int(json.loads(architecture).get("v", 1))
    except (ValueError, AttributeError, TypeError):
        return 1  # The architecture was written by a user's program.


def counts_to_send(
    table: OwnTable, schema: Schema, folder: Path, private: Path | None = None, version: int = 1
) -> tuple[Counts, bool]:
    """Return histograms of an organisation's columns, to be summed with the others', and whether they were sent before.

    Histograms that were sent before are loaded from `folder` and not computed again.

    Args:
        table: The table to count, unless its histograms were sent before.
        schema: The schema of all organisations' tables.
        folder: The folder in which the organisation stores the histograms that it has sent.
        private: The organisation's private folder. It holds the secret key that seeds the random rounding.
        version: The counting method: 1 suppresses small counts, and later versions round all counts at random. Without
            `private`, method 1 is always used.

    Raises:
        TableError: The table does not match the schema, or has too few records.
    """
    kept = _counts_file(folder, schema, version)
    if kept.exists():
        remedy = (
            "Restore it from a backup. If you delete it, your table is counted again, and the difference from the "
            "earlier counts can reveal what has changed."
        )
        return read_json(kept, lambda numbers: split([int(each) for each in numbers], schema), remedy=remedy), True
    if version == 1 or private is None:
        return count(table.parts(schema)[0]), False
    return count_rounded(table.records(schema, held_out=False)[0], keyed_uniform(own_key(private))), False


def _counts_file(folder: Path, schema: Schema, version: int) -> Path:
    """Return the path of the file in which an organisation keeps the column histograms that it sent for a schema."""
    name = hashlib.sha256(DataSpec(schema).to_text().encode()).hexdigest()
    return folder / (f"{name}.json" if version == 1 else f"{name}-{version}.json")
