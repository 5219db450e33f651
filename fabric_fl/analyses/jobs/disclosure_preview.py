"""An organisation's part in a study: whose records take part, and what others could find out about these people.

It reads this before it joins, and in the preview. Nothing is written down and nothing is sent for it.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np

from fabric_fl._text import in_words
from fabric_fl.analyses.boosting.trees import Trees
from fabric_fl.analyses.computation import Study
from fabric_fl.analyses.jobs.model_kind import study_of
from fabric_fl.analyses.registry import analysis_of
from fabric_fl.data import Table, TableError
from fabric_fl.data.participant_flow import OwnFlow
from fabric_fl.data.random_rounding import chance_of
from fabric_fl.data.schema import Category, Number, YesNo
from fabric_fl.data.values import Mask, missing_in
from fabric_fl.data.words import heading
from fabric_fl.learning.disclosure.cohort_difference import Choice, Difference
from fabric_fl.learning.disclosure.differencing_guard import DifferencingGuard
from fabric_fl.learning.disclosure.populations import Patients, patients_of
from fabric_fl.learning.disclosure.record_hashes import RecordHashes
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.privacy.keys import own_key
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.tabular.local_table import OwnTable

WAIT = "wait"
"""What `corrections` says where corrected values wait: those of the last study count."""
_FEW = 2  # new patients of whom a difference can tell more


@dataclass(frozen=True)
class OwnPart:
    """What an organisation brings to a study, and what it should know of that.

    Attributes:
        study: As the organisation takes part in it.
        whole: Its records, but for those that earlier studies keep from taking part.
        records: Those that take part.
        kept: Those that are held out; None where nothing is.
        read: What the study reads of `records`.
        alone: How many patients are unique in their combination of properties.
        corrected: How many corrected values cost others their part.
        told: What the organisation reads before it joins, a sentence or two each.
        has_begun: Whether its sums have left the house in an earlier version, which kept no hashes.
        patients: Their population, and the others with which it is compared.
        flow: How many of its people are analysed, and why the others are not; None if the analysis does not count that.
    """

    study: Study
    whole: Table = field(repr=False)
    records: Table = field(repr=False)
    kept: Table | None = field(repr=False)
    read: RecordHashes = field(repr=False)
    alone: int = 0
    corrected: int = 0
    told: tuple[str, ...] = ()
    has_begun: bool = False
    patients: Patients = field(default_factory=Patients, repr=False)
    flow: OwnFlow | None = None


def name_of(task: TrainingTask) -> str:
    """Return a text that no other study has."""
    return "\n".join((task.id, task.architecture, task.data or ""))


def own_part(task: TrainingTask, table: OwnTable, private: Path, studies: DifferencingGuard | None = None) -> OwnPart:
    """Return what an organisation would bring to a study, or what it has begun the study with.

    Raises:
        DataError: The table does not fit, or has changed since the study began (FL-DATA-CHANGED), or would differ from
            an earlier study in a few patients (FL-DATA-EARLIER).
        TableError: A question about the table has no answer, or one that rules the table out.
        SamePatientsError: The data manager has to say whether the table holds patients of another population.
    """
    study, studies = study_of(task), studies or DifferencingGuard(private)
    schema, columns = study.terms.schema, _columns(study)
    try:
        whole, kept = table.records(schema, held_out=isinstance(study, Trees))
    except TableError as error:
        raise DataError(error.message, code=error.code, remedy=error.remedy) from error
    available, whole, told = whole, study.eligible(whole), list[str]()
    begun, has_begun = studies.begun(name_of(task)), _has_begun(task, private)
    patients = patients_of(study.terms, table, studies)
    if begun is None:
        patients.require_answers()
    studies = studies.about(patients)
    choice: Choice | None = None
    if begun is not None:
        whole, changed = _begun_with(begun.read, whole, study, columns, studies, name_of(task))
        told += [changed] if changed else []
    elif has_begun is not None:
        if has_begun != _digest(study.usable(whole)):
            raise changed_since()
    else:
        if table.reading is not None and table.reading.corrections == WAIT:
            available, waits = _as_before(available, studies)
            whole = study.eligible(available)
            told += [waits] if waits else []
        if analysis := analysis_of(task.kind, task.architecture, study.terms):
            told += analysis.check_table(available, {} if table.reading is None else table.reading.answers)
        whole, choice = _chosen(task, whole, study, columns, studies)
    study = study.at_home(whole, chance_of(own_key(private)))
    records = study.usable(whole)
    read = RecordHashes.of_table(studies.keyed, records, columns)
    flow = None
    if study.has_flow:
        flow = (begun and begun.flow) or study.own_flow(available, records, kept)
        study = study.with_flow(flow)
        if flow.analysed < flow.available:
            told.insert(0, f"{flow.sentence} {_protection(choice)}".rstrip())
    elif len(records) < len(available):
        told.insert(0, f"{len(records):,} of {len(available):,} records take part{_why(study, choice, len(available))}")
    marks = [name for name in study.columns_read if not isinstance(schema.column(name), Number)]
    alone = _alone(read, marks)
    if alone:
        told.append(_told_alone(alone, marks, study))
    if isinstance(study, Trees) and not study.strict:
        told.append(
            "The difference of two sums of these trees can reveal something about single patients. "
            "`strict: true` in the task file prevents that, but makes the trees less accurate."
        )
    if begun is None:
        told += _newcomers(task, records, read, marks, studies)
    kept = None if kept is None else study.usable(study.eligible(kept))
    corrected = 0 if choice is None else choice.corrected
    return OwnPart(
        study, whole, records, kept, read, alone, corrected, tuple(told), has_begun is not None, patients, flow
    )


def changed_since() -> DataError:
    """Return the error for another table than that with which a study began."""
    return DataError(
        "these are not the records with which this organisation began the task",
        code="FL-DATA-CHANGED",
        remedy="Use the original file, because the difference of two rounds would reveal what has changed. "
        "For new records, ask the creator for a new task.",
    )


def _columns(study: Study) -> tuple[str, ...]:
    """Return all columns that a study reads, in the schema's order."""
    read = {*study.columns_read, study.fields.get("time"), *study.required}
    if "columns" not in study.fields or study.kind != "summary" or study.target.name in study.fields["columns"]:
        read.add(study.target.name)
    return tuple(column.name for column in study.terms.schema.columns if column.name in read)


def _chosen(
    task: TrainingTask, whole: Table, study: Study, columns: Sequence[str], studies: DifferencingGuard
) -> tuple[Table, Choice]:
    """Return the records without those that earlier studies keep from taking part."""
    first: Choice | None = None
    while True:  # again, because a study may leave out more where somebody is missing
        records = study.usable(whole)
        read = RecordHashes.of_table(studies.keyed, records, columns)
        choice = studies.choose(name_of(task), read, study.terms.schema.least)
        first = first or choice
        if choice.taken.all():
            return whole, first
        whole = whole.take(~np.isin(whole.rows, records.rows[~choice.taken]))


def _begun_with(
    begun: RecordHashes, whole: Table, study: Study, columns: Sequence[str], studies: DifferencingGuard, name: str
) -> tuple[Table, str]:
    """Return the records with which a study began, and what to know if the table has changed since.

    Raises:
        DataError: It has, and no copy is kept (FL-DATA-CHANGED).
    """
    records = study.usable(whole)
    same = RecordHashes.of_table(studies.keyed, records, columns).again(begun)
    if same is not None:
        return whole.take(~np.isin(whole.rows, records.rows[~same])), ""
    copy = studies.copy(name)
    if copy is None:
        raise changed_since()
    return copy, (
        "Your table has changed since this analysis began. The analysis continues with the original records, of "
        "which the private folder keeps a copy until it ends. "
        "To remove a person at once, ask the creator to cancel the task."
    )


def _as_before(whole: Table, studies: DifferencingGuard) -> tuple[Table, str]:
    """Return the records with the values of the last study where only a few were corrected since."""
    before = studies.copy()
    if before is None:
        return whole, ""
    known = {column.name: column for column in before.schema.columns}
    common = [column.name for column in whole.schema.columns if known.get(column.name) == column]
    now, then = (RecordHashes.of_table(studies.keyed, table, common) for table in (whole, before))
    apart = Difference.of(now, then)
    whole, corrected = whole.in_memory(), 0
    values = dict(whole.values)
    for name in common:
        records = apart.changed[heading(name)]
        if 0 < apart.count(records) < whole.schema.least:
            column = values[name].copy()
            earlier = before.values[name][apart.pairs[records]]
            column[records] = np.where(earlier == missing_in(before.values[name]), missing_in(column), earlier)
            values[name] = column
            corrected += int(np.count_nonzero(records))
    if not corrected:
        return whole, ""
    waits, counts = ("1 corrected value waits", "one counts")
    if corrected > 1:
        waits, counts = f"{corrected} corrected values wait", "ones count"
    least = in_words(whole.schema.least)
    return replace(whole, values=values), (
        f"{waits} until {least} patients have new ones in a column. The earlier {counts} meanwhile."
    )


def _why(study: Study, choice: Choice | None, count: int) -> str:
    """Return the end of the sentence that says how many records take part."""
    if choice is None:
        return ": those with which the analysis began."
    if not choice.why:
        return f": {study.left_out}."
    others = study.left_out
    return f". {_protection(choice)}" + (f" {others[0].upper()}{others[1:]}." if len(choice.taken) < count else "")


def _protection(choice: Choice | None) -> str:
    """Return which earlier analysis causes exclusions, and how to avoid them; "" if none does."""
    if choice is None:
        return ""
    return choice.why + " `--corrections wait` uses the earlier values instead." * bool(choice.corrected)


def _alone(read: RecordHashes, marks: Sequence[str]) -> int:
    """Return how many patients have a combination of properties that nobody else here has."""
    if not marks or not len(read):
        return 0
    together = sum((read.columns[heading(name)] for name in marks), np.zeros(len(read), np.uint64))
    _, combinations = np.unique(together, return_inverse=True)
    _, patients = np.unique(read.patients, return_inverse=True)
    pairs = np.unique(np.column_stack([combinations, patients]), axis=0)
    several = np.bincount(pairs[:, 0])
    return len(np.unique(pairs[several[pairs[:, 0]] == 1, 1]))


def _told_alone(alone: int, marks: Sequence[str], study: Study) -> str:
    numbers = [name for name in study.columns_read if isinstance(study.terms.schema.column(name), Number)]
    more = numbers[0] if numbers else f"answer to {study.target.name}"
    if len(marks) == 1:
        which = f"the only one with their value of {marks[0]}" if alone == 1 else f"unique in their value of {marks[0]}"
    else:
        which = f"unique in their combination of {_listed(marks)}"
    are = "1 of your patients is" if alone == 1 else f"{alone:,} of your patients are"
    return f"{are} {which}. A reader of the ledger can find that out, and perhaps their {more}."


def _newcomers(
    task: TrainingTask, records: Table, read: RecordHashes, marks: Sequence[str], studies: DifferencingGuard
) -> Iterator[str]:
    """Yield which properties only one or two of the new patients have: the difference of two studies tells of them."""
    earlier = studies.newest(name_of(task))
    if earlier is None or not len(read):
        return
    apart = Difference.of(read, earlier.read)
    new, count = apart.new, apart.count(apart.new)
    if not count or not apart.both.any():  # or it was about others
        return
    rare = [
        f"{name}: {word}"
        for name in marks
        if heading(name) in earlier.read.columns
        for word, mask in _properties(records, name)
        if 0 < apart.count(new & mask) <= _FEW
    ]
    if rare:
        yield (
            f"Only one or two of your {count} new patients have {_listed(rare)}. Comparing this analysis with "
            f"{earlier.task} can reveal more about them."
        )


def _properties(records: Table, name: str) -> Iterator[tuple[str, Mask]]:
    column, values = records.schema.column(name), records.values[name]
    names = ["no", "yes"] if isinstance(column, YesNo) else []
    if isinstance(column, Category):
        names = [level.name for level in column.levels]
    for value, word in enumerate(names):
        yield word, np.asarray(values == value)


def _listed(names: Sequence[str]) -> str:
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))


def _has_begun(task: TrainingTask, private: Path) -> str | None:
    """Return the digest of the records with which an earlier version began a study; None for any other one."""
    name = hashlib.sha256(f"{task.architecture}\n{task.data}".encode()).hexdigest()
    file = private / "studies" / f"{name}.json"
    return str(json.loads(file.read_text(encoding="utf-8"))["records"]) if file.exists() else None


def _digest(records: Table) -> str:
    """Return the SHA-256 of records, in whatever order the file has them, as earlier versions kept it."""
    columns = [
        np.where(records.given(name), values.astype(np.int64), np.iinfo(np.int64).min)
        for name, values in sorted(records.values.items())
    ]
    rows = np.stack(columns, axis=1).astype("<i8")
    return hashlib.sha256(rows[np.lexsort(rows.T)].tobytes()).hexdigest()
