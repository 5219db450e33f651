"""Store keyed hashes of the records that past analyses used, and table copies, to prevent differencing attacks."""

from __future__ import annotations

import hashlib
import io
import json
import secrets
import zipfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.data import DataSpec, Table
from fabric_fl.data.participant_flow import OwnFlow
from fabric_fl.data.population import Population
from fabric_fl.data.values import Mask, missing_in
from fabric_fl.disclosure.records.cohort_match import PatientNumbers
from fabric_fl.disclosure.records.record_hashes import RecordHasher, RecordHashes
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError
from fl_device.npz import LOADING
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.json_files import read_json
from hlf.osutil.portability import lock_if_possible

_ABOUT, _HASHES, _PEOPLE, _NUMBERS, _COPY = "about", "hashes", "people", "numbers", ".table"
_KNOWN = ".known"
_MAX_CACHED_FILE_BYTES = 1 << 26
FORGOTTEN_FILE = ".forgotten-tasks"
"""The file in the private folder that lists the tasks which the ledger has, and the history was found to lack."""
TOTALS, METRICS, TRAINING = "earlier", "measured", "trained"
"""The organisation's histories. A model's metrics can be subtracted from other metrics, but not from totals. The third
has the records of a user's own training code."""


@dataclass(frozen=True)
class PastAnalysis:
    """The stored record of an analysis in which the organisation took part, kept to prevent differencing attacks.

    Attributes:
        task: The ID of the analysis's task.
        least: The minimum group size in its schema, the fewest people that a statistic may describe.
        read: Hashes of the records that it has read.
        population: The named group of patients that the analysis was declared to be about, if any.
        numbers: The hashed patient IDs of its table, if the table has IDs and `population` is set.
        flow: How many of the table's people were analysed and excluded, and why; None if that was not counted.
        price: A sentence on what the analysis's protection cost on these records; "" if that was not measured.
    """

    task: str
    least: int
    read: RecordHashes
    population: Population | None = None
    numbers: PatientNumbers | None = None
    flow: OwnFlow | None = None
    price: str = ""


class AnalysisHistory:
    """The store of earlier analyses. In all methods, `study` is a text that identifies one analysis.

    Args:
        private: The organisation's private folder.
        history: `TOTALS`, `METRICS` or `TRAINING`.
    """

    def __init__(self, private: Path, history: str = TOTALS) -> None:
        self.private = private
        self._folder = private / "studies" / history
        self._known: dict[Path, PastAnalysis] = {}

    @cached_property
    def hasher(self) -> RecordHasher:
        """The keyed hash function for the organisation's records."""
        return RecordHasher(self.private)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Hold an exclusive file lock on the history, or go on without a lock if the file system has none.

        Other processes wait, because two analyses that begin at the same time have to know of each other.
        """
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with (self._folder / "lock").open("a") as file:
            lock_if_possible(file, wait=True)
            yield

    def find(self, study: str) -> PastAnalysis | None:
        """Return the stored record of the analysis that `study` identifies; None if it has not begun."""
        file = self._file(study)
        return None if file is None else self._load_cached_analysis(file)

    def others(self, study: str = "") -> Iterator[PastAnalysis]:
        """Yield all recorded analyses except the one that `study` identifies, the newest first."""
        return (
            self._load_cached_analysis(file) for file in self._files() if not file.stem.endswith(_study_digest(study))
        )

    def known_tasks(self) -> set[str]:
        """Return the IDs of the tasks that are recorded or marked. Only files of earlier releases are opened."""
        named = {file: task_of_file(file) for file in self._files()}
        for file in (file for file, task in named.items() if not task):
            with suppress(DataError):  # A damaged file knows no task.
                named[file] = _read_npz_with_metadata(file, [_ABOUT])[0]["task"]
        return {*named.values(), *(mark.stem for mark in self._folder.glob(f"*{_KNOWN}"))}

    def mark_known(self, *tasks: str) -> None:
        """Note that these tasks need no record in this history, except those that have one."""
        for task in set(tasks) - self.known_tasks():
            self._folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._folder.mkdir(mode=0o700, exist_ok=True)
            write_atomically(self._folder / f"{task}{_KNOWN}", "", mode=PRIVATE, durable=True)

    def flow_of(self, task: str) -> OwnFlow | None:
        """Return how many of this organisation's people a task analysed and excluded, and why; None if not recorded."""
        return next((earlier.flow for earlier in self.others() if earlier.task == task), None)

    def price_of(self, task: str) -> str:
        """Return the sentence on what a task's protection cost on this organisation's records; "" if there is none."""
        return next((earlier.price for earlier in self.others() if earlier.task == task), "")

    def add(self, study: str, earlier: PastAnalysis, table: Table | None) -> None:
        """Record an analysis, with a copy of its table if one is given."""
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        number = 1 + max((int(file.stem.partition("-")[0]) for file in self._files()), default=0)
        file = self._folder / f"{number:08}-{earlier.task}-{_study_digest(study)}.npz"
        if table is not None:
            _save_table(file.with_suffix(_COPY), table)
        save_past_analysis(file, earlier)

    def copy(self, study: str | None = None) -> Table | None:
        """Return the stored copy of an analysis's input table, by default the newest copy; None if there is none."""
        files = self._files() if study is None else filter(None, [self._file(study)])
        return next((load_table(copy) for file in files if (copy := file.with_suffix(_COPY)).exists()), None)

    def copy_files(self) -> list[Path]:
        """Return all stored copies of tables, the newest first; also any that a killed process has left."""
        return sorted(self._folder.glob(f"*{_COPY}"), reverse=True)

    def task_of_copy(self, copy: Path) -> str:
        """Return the ID of the task for which a copy was stored; "" if that is unknown."""
        with suppress(DataError):
            return task_of_file(copy) or self._load_cached_analysis(copy.with_suffix(".npz")).task
        return ""

    def forget_copies(self, is_running: Callable[[str], bool]) -> None:
        """Delete the stored copies of the tables that finished analyses used, except the most recent copy.

        An analysis keeps such a copy so that it can continue if the organisation's table changes.

        Args:
            is_running: Returns whether the task with this ID has not ended.
        """
        if not self._folder.exists():
            return
        with self.locked():
            known = [file.with_suffix(_COPY) for file in self._files()]
            kept = [copy for copy in known if copy.exists()]
            ended = [
                copy for copy in kept[1:] if not is_running(self._load_cached_analysis(copy.with_suffix(".npz")).task)
            ]
            left = [copy for copy in self.copy_files() if copy not in known]  # left by a killed process
            for copy in (*ended, *left):
                copy.unlink(missing_ok=True)

    def forget_patient(self, patient: int, is_running: Callable[[str], bool]) -> tuple[str, ...]:
        """Erase a patient from the history of analyses, and return the IDs of the tasks that included them.

        The patient's rows are deleted from stored copies of tables, and their hashes are replaced by random numbers.
        Statistics that include this patient were already sent, so an anonymous record must remain for the check against
        differencing attacks. A copy in which any record lacks a patient number cannot be searched, and is deleted.

        Args:
            patient: The patient's ID, hashed to an integer as in `Table.groups`.
            is_running: Returns whether the task with this ID has not ended.

        Returns:
            The task IDs of the stored analyses that included the patient, the newest first.

        Raises:
            DataError: A running analysis may include the patient, and must keep its records until it ends
                (FL-DATA-RUNNING).
        """
        if not self._folder.exists():
            return ()
        (own,) = self.hasher.patients(np.array([patient], np.int64))
        with self.locked():
            notes = {file: load_past_analysis(file) for file in self._files()}
            # A copy also has the records that its analysis has excluded, of which there are no hashes.
            copies = {file: _numbered_table(copy) for file in notes if (copy := file.with_suffix(_COPY)).exists()}
            holding = {file: table for file, table in copies.items() if table and np.any(table.groups == patient)}
            unnumbered = [file for file, table in copies.items() if table is None]
            tasks = tuple(each.task for file, each in notes.items() if own in each.read.people or file in holding)
            for task in filter(is_running, (*tasks, *(notes[file].task for file in unnumbered))):
                whose = "of this person" if task in tasks else "that cannot be searched for this person"
                raise DataError(
                    f"{task} is running with records {whose}, and has to keep the people it began with",
                    code="FL-DATA-RUNNING",
                    remedy=f"Wait until it has ended, or cancel it: `fabric-fl task cancel {task}`. Then try again.",
                )
            for copy in self.copy_files():  # A killed process may have left one without a record.
                if copies.get(copy.with_suffix(".npz")) is None:
                    copy.unlink()
            for file, table in holding.items():
                _save_table(file.with_suffix(_COPY), table.take(np.asarray(table.groups != patient)))
            for file, earlier in notes.items():
                numbers, records = earlier.numbers, earlier.read.people == own
                if records.any() or (numbers is not None and own in numbers.hashes):
                    numbers = numbers and replace(numbers, hashes=numbers.hashes[numbers.hashes != own])
                    save_past_analysis(
                        file, replace(earlier, read=with_records_randomised(earlier.read, records), numbers=numbers)
                    )
                    self._known.pop(file, None)
        return tasks

    def knows(self, patients: Array) -> Mask:
        """Return a mask of the hashed patient IDs that an analysis's record or its copy of a table has."""
        is_known = np.zeros(len(patients), np.bool_)
        if not (files := self._files()):
            return is_known
        hashes = self.hasher.patients(patients)
        for file in files:
            earlier = self._load_cached_analysis(file)
            is_known |= np.isin(hashes, earlier.read.people)
            if earlier.numbers is not None:
                is_known |= np.isin(hashes, earlier.numbers.hashes)
            if (copy := file.with_suffix(_COPY)).exists() and (table := _numbered_table(copy)):
                is_known |= np.isin(patients, np.asarray(table.groups))
        return is_known

    def unsearchable_tasks(self) -> list[str]:
        """Return the IDs of the tasks whose hashes or copy have records without a patient number, the newest first."""
        return [
            earlier.task
            for file in self._files()
            if not (earlier := self._load_cached_analysis(file)).read.people.all()
            or ((copy := file.with_suffix(_COPY)).exists() and _numbered_table(copy) is None)
        ]

    def forget_all_copies(self) -> None:
        """Delete the stored copies of all analyses' input tables, but keep the hashes of their records.

        This is called when the organisation has withdrawn from training for good.
        """
        if self._folder.exists():
            with self.locked():
                for copy in self.copy_files():
                    copy.unlink(missing_ok=True)

    def _load_cached_analysis(self, file: Path) -> PastAnalysis:
        """Read an earlier analysis's record hashes and metadata from its file, caching them if the file is small."""
        if file in self._known:
            return self._known[file]
        earlier = load_past_analysis(file)
        if file.stat().st_size < _MAX_CACHED_FILE_BYTES:
            self._known[file] = earlier
        return earlier

    def _files(self) -> list[Path]:
        """Return the files of all analyses, the newest first."""
        return sorted(self._folder.glob("*.npz"), reverse=True)

    def _file(self, study: str) -> Path | None:
        return next((file for file in self._files() if file.stem.endswith(_study_digest(study))), None)


def task_of_file(file: Path) -> str:
    """Return the ID of the task in the name of a history's file; "" for a file of an earlier release."""
    return file.stem.partition("-")[2].rpartition("-")[0]


def stored_patients(private: Path, fingerprints: Iterable[int]) -> list[int]:
    """Return those of these hashed patient IDs, as in `Table.groups`, that either history has."""
    wanted = np.fromiter(fingerprints, np.int64)
    is_stored = AnalysisHistory(private, TOTALS).knows(wanted) | AnalysisHistory(private, METRICS).knows(wanted)
    return [int(each) for each in wanted[is_stored]]


def legacy_record(private: Path, architecture: str, data: str | None) -> Path:
    """Return the file in which a release without this history stored the digest of an analysis's records."""
    name = hashlib.sha256(f"{architecture}\n{data}".encode()).hexdigest()
    return private / "studies" / f"{name}.json"


def stored_records_digest(file: Path) -> str | None:
    """Return the digest of the records with which a linked or an old analysis began; None if there is no such file."""
    remedy = "It shows whether the analysis still has the same records. Restore it from a backup."
    return read_json(file, lambda fields: str(fields["records"]), missing=None, remedy=remedy)


def _numbered_table(file: Path) -> Table | None:
    """Return a stored copy of a table; None if it is damaged, or any of its records lacks a patient number."""
    with suppress(DataError):
        table = load_table(file)
        if table.groups is not None and not np.any(table.groups == missing_in(table.groups)):
            return table
    return None


def _study_digest(study: str) -> str:
    """Return 32 hex digits of the SHA-256 of the text that identifies an analysis, for use in its file name."""
    return hashlib.sha256(study.encode()).hexdigest()[:32]


def _by_index(columns: Mapping[str, Array]) -> dict[str, Array]:
    """Return a table's columns keyed by position ("0", "1", …), because their names may be invalid in an .npz file."""
    return {str(place): values for place, values in enumerate(columns.values())}


def _table_to_arrays(table: Table) -> dict[str, Array]:
    groups = {} if table.groups is None else {_PEOPLE: table.groups}
    return {"rows": table.rows, **groups, **_by_index(table.values)}


def with_records_randomised(read: RecordHashes, forgotten: Mask) -> RecordHashes:
    """Return a copy of hashed records in which one patient's hashes are replaced by random numbers, to erase them.

    The mask `forgotten` selects that patient's records.
    """

    def drawn() -> np.uint64:
        return np.uint64(secrets.randbits(64) | 1)

    columns = {name: hashes.copy() for name, hashes in read.columns.items()}
    for hashes in columns.values():
        hashes[forgotten] = [drawn() for _ in range(np.count_nonzero(forgotten))]
    return RecordHashes(columns, np.where(forgotten, drawn(), read.people))


def save_past_analysis(file: Path, earlier: PastAnalysis) -> None:
    """Write the record of an analysis."""
    read = earlier.read
    about: dict[str, Any] = {"v": 1, "task": earlier.task, "least": earlier.least, "columns": list(read.columns)}
    arrays = {_HASHES: np.stack([read.people, *read.columns.values()])}
    if earlier.population is not None:
        about["population"] = earlier.population.to_json()
    if earlier.flow is not None:
        about["flow"] = asdict(earlier.flow)
    if earlier.price:
        about["price"] = earlier.price
    if earlier.numbers is not None:
        about[_NUMBERS], arrays[_NUMBERS] = earlier.numbers.kind, earlier.numbers.hashes
    _write_npz_with_metadata(file, about, arrays)


def _save_table(file: Path, table: Table) -> None:
    _write_npz_with_metadata(
        file, {"terms": DataSpec(table.schema).to_text(), "columns": list(table.values)}, _table_to_arrays(table)
    )


def load_table(file: Path) -> Table:
    """Return a stored copy of a table, or raise DataError."""
    about, arrays = _read_npz_with_metadata(file)
    schema = DataSpec.from_text(about["terms"]).schema
    values = {name: arrays[str(place)] for place, name in enumerate(about["columns"])}
    return Table(schema, values, arrays["rows"], groups=arrays.get(_PEOPLE))


def load_past_analysis(file: Path) -> PastAnalysis:
    """Return the record of an analysis, or raise DataError."""
    about, arrays = _read_npz_with_metadata(file)
    people, *columns = arrays[_HASHES]
    return PastAnalysis(
        about["task"],
        about["least"],
        RecordHashes(dict(zip(about["columns"], columns, strict=True)), people),
        Population(**about["population"]) if "population" in about else None,
        PatientNumbers(about[_NUMBERS], arrays[_NUMBERS]) if _NUMBERS in about else None,
        OwnFlow.from_json(about["flow"]) if "flow" in about else None,
        about.get("price", ""),
    )


def _write_npz_with_metadata(file: Path, about: Mapping[str, Any], arrays: Mapping[str, Array]) -> None:
    content = io.BytesIO()
    everything: dict[str, Any] = {_ABOUT: np.array(json.dumps(about)), **arrays}
    np.savez(content, **everything)
    write_atomically(file, content.getvalue(), mode=PRIVATE, durable=True)


def _read_npz_with_metadata(file: Path, names: Sequence[str] = ()) -> tuple[dict[str, Any], dict[str, Array]]:
    try:
        with file.open("rb") as opened, LOADING, np.load(opened, allow_pickle=False) as content:
            arrays = {name: content[name] for name in names or content.files}
        return json.loads(str(arrays.pop(_ABOUT))), arrays
    except (OSError, ValueError, KeyError, EOFError, RuntimeError, zipfile.BadZipFile) as error:
        raise DataError(
            f"{file}, which records the people in an earlier analysis, cannot be read: {error}",
            code="FL-DATA-EARLIER",
            remedy="Restore it from a backup of the private folder. Without it, the program cannot check what the "
            "difference of two analyses would reveal.",
        ) from error
