"""Decide which earlier analyses concern the same patients, and ask the data manager if the data do not show it.

The analyst names a question's population: the group of patients that it is about. Analyses of one population are
compared to prevent differencing attacks. A task's creator could evade that by inventing a new population, so each
organisation checks whether its table holds patients of another one. If it does, or if the columns are inconclusive, it
asks its data manager, the person responsible for its data. Only the answer "no" keeps two populations apart.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

import numpy as np

from fabric_fl.data import DataSpec, Schema, TableError
from fabric_fl.data.clarifications import SAME_PATIENTS, Clarification
from fabric_fl.data.population import Population
from fabric_fl.data.schema import DEFAULT_MIN_COUNT
from fabric_fl.data.words import heading
from fabric_fl.disclosure.records.cohort_match import PatientNumbers, Verdict, compare_columns, compare_numbers
from fabric_fl.disclosure.records.history_store import AnalysisHistory, PastAnalysis
from fabric_fl.disclosure.records.record_hashes import RecordHashes
from fabric_fl.learning.errors import DataError
from hlf.osutil.json_files import read_json, write_json

if TYPE_CHECKING:
    from fabric_fl.learning.tabular.local_table import OwnTable

NEW = "other patients"
"""The analyst's answer "No, these are other people". All other answers are IDs of populations."""

_NO = "no"
_NUMBERING_CAVEAT = "That means nothing if each table has its own numbering, such as 1, 2, 3."
_CHOICES = {"yes": "yes, all or some of them", _NO: "no, these are other people", "unknown": "I do not know"}

Answers = Mapping[str, Mapping[str, Any]]
"""By the ID of another population: the `answer`, and whether the program had `found` its patients at that time."""


class SamePatientsError(DataError):
    """The data manager has not yet answered whether a table's patients were also in earlier analyses."""

    code = "FL-DATA-POPULATION"

    def __init__(self, questions: Sequence[Clarification]) -> None:
        ways = " ".join(f"{question.remedy}." for question in questions)
        argument = f"reading=ReadingOptions(answers={{{questions[0].key!r}: 'yes'}})"
        super().__init__(
            " ".join(question.text for question in questions),
            remedy=f"Nothing was sent. {ways} In a program, pass `{argument}` to the trainer. Unless you answer no, "
            "the analyses are compared, so that their difference reveals no single person.",
        )
        self.questions = tuple(questions)


@dataclass(frozen=True)
class Patients:
    """What is known about a new analysis's patients, to decide which earlier analyses may cover the same people.

    Attributes:
        population: The named group of patients that the analysis is declared to be about, if any.
        outcome: The header of the analysis's outcome column.
        numbers: The hashed patient IDs of its table, if the table has IDs and `population` is set.
        answers: The data manager's answers on whether other populations overlap with this one, by their IDs.
        questions: The questions about such overlap that the data manager has not answered yet.
    """

    population: Population | None = None
    outcome: str = ""
    numbers: PatientNumbers | None = None
    answers: Answers = field(default_factory=dict)
    questions: tuple[Clarification, ...] = ()

    @classmethod
    def as_answered(cls, population: Population | None, private: Path, outcome: str = "") -> Self:
        """Return a `Patients` for a population, with the stored answers on which other populations overlap with it."""
        answers = {} if population is None else _stored_answers(private).get(population.id, {})
        return cls(population, heading(outcome), answers=answers)

    @property
    def same_populations(self) -> frozenset[str]:
        """The IDs of the other populations that share, or may share, patients with this analysis's population."""
        return frozenset(other for other, given in self.answers.items() if given["answer"] != _NO)

    def require_answers(self) -> None:
        """Raise an error if it is still open whether this analysis shares patients with an earlier one.

        Raises:
            SamePatientsError: The data manager has not answered such a question.
        """
        if self.questions:
            raise SamePatientsError(self.questions)

    def remember(self, private: Path) -> None:
        """Store the data manager's answers about which patient populations overlap, so that none is asked again."""
        if self.population is None:
            return
        stored, own = _stored_answers(private), self.population.id
        changed = {other: given for other, given in self.answers.items() if stored.get(own, {}).get(other) != given}
        for other, given in changed.items():
            stored.setdefault(own, {})[other] = stored.setdefault(other, {})[own] = given
        if changed:
            write_json(_answers_file(private), stored, durable=True, ensure_ascii=False)

    def is_other_population(self, earlier: PastAnalysis) -> bool:
        """Return whether an earlier analysis names a different patient population, not known to overlap with this."""
        if self.population is None or earlier.population is None:
            return False
        return earlier.population.id not in {self.population.id, *self.same_populations}

    def can_be_subtracted(self, read: RecordHashes, earlier: PastAnalysis) -> bool:
        """Return whether a new and an earlier analysis may share patients and data, so allowing a differencing attack.

        If so, subtracting one's results from the other's could reveal single patients. `read` has the new analysis's
        hashed records.
        """
        if self.is_other_population(earlier):
            return False
        if self._both_name_a_population(earlier) and read.columns.keys() & earlier.read.columns.keys():
            return True
        return self.shares_properties(read, earlier)

    def shares_properties(self, read: RecordHashes, earlier: PastAnalysis) -> bool:
        """Return whether a new and an earlier analysis read enough of the same data for their records to be compared.

        They do if both analyses have patient IDs, or share a column. A single shared column does not count if it has
        few distinct values (such as `sex`), is not the outcome, and both analyses also read other columns.
        """
        if read.has_patient_numbers and earlier.read.has_patient_numbers:
            return True
        shared = read.columns.keys() & earlier.read.columns.keys()
        if len(shared) != 1:
            return bool(shared)
        (name,) = shared
        is_incidental = name != self.outcome and min(len(read.columns), len(earlier.read.columns)) > 1
        return not is_incidental or len(np.unique(read.columns[name])) >= DEFAULT_MIN_COUNT

    def are_strangers(self, read: RecordHashes, earlier: PastAnalysis) -> bool:
        """Return whether hashed records show that a new and an earlier analysis are about different people.

        This is always False if both analyses declare which patient population they are about, because these
        declarations then decide.
        """
        return not self._both_name_a_population(earlier) and self.verdict(read, earlier) == Verdict.OTHERS

    def verdict(self, read: RecordHashes, earlier: PastAnalysis) -> Verdict:
        """Judge from hashed patient IDs and column values whether a new and an earlier analysis cover the same people.

        The verdict from the columns is used unless it is `UNKNOWN`; then the verdict from the IDs is. But if the IDs
        match, the result is never that the people are different.
        """
        numbers = compare_numbers(
            self.numbers or _patient_numbers_in(read), earlier.numbers or _patient_numbers_in(earlier.read)
        )
        columns = compare_columns(read, earlier.read)  # Each export may have its own pseudonyms.
        if numbers == Verdict.SAME_NUMBERS and columns != Verdict.SAME:
            return numbers
        return numbers if columns == Verdict.UNKNOWN else columns

    def _both_name_a_population(self, earlier: PastAnalysis) -> bool:
        return self.population is not None and earlier.population is not None


def patients_of(terms: DataSpec, table: OwnTable, history: AnalysisHistory) -> Patients:
    """Return what is known about the overlap between a new analysis's patients and those of earlier analyses.

    The result holds the data manager's answers, stored earlier or passed with the table, and the questions that are
    still open. Nothing is written to disk.

    Raises:
        DataError: The table does not fit the schema.
    """
    table.private = history.private
    patients = Patients.as_answered(terms.population, history.private, terms.schema.target)
    if terms.population is None:
        return patients
    patients = replace(patients, numbers=_hashed_patient_numbers(table, terms.schema, history))
    others = _by_population(history.others())
    others = {other: analyses for other, analyses in others.items() if other.id != terms.population.id}
    if not others:
        return patients
    read, answers, questions = _hash_all_records(table, terms.schema, history), dict(patients.answers), []
    given = {} if table.reading is None else table.reading.answers
    for other, analyses in others.items():
        key, known = f"{SAME_PATIENTS}:{other.id}", answers.get(other.id)
        if key not in given and other.id in patients.same_populations:
            continue
        verdicts = {patients.verdict(read, earlier) for earlier in analyses}
        is_found = not verdicts.isdisjoint({Verdict.SAME, Verdict.SAME_NUMBERS})
        if key in given:
            answers[other.id] = {"answer": given[key], "found": is_found}
        elif is_found and not (known and known["found"]):  # Ask again if an earlier "no" lacked this evidence.
            evidence = f"This table seems to hold people from an earlier question about “{other.name}”."
            text = f"{evidence} Are they among these?"
            if Verdict.SAME not in verdicts:
                evidence = f"This table shares IDs with an earlier question about “{other.name}”."
                text = f"{evidence} {_NUMBERING_CAVEAT} Are people from that question among these?"
            questions.append(Clarification(text, key, _CHOICES))
        elif Verdict.UNKNOWN in verdicts and known is None:
            questions.append(Clarification(f"Are people from “{other.name}” among these?", key, _CHOICES))
    return replace(patients, answers=answers, questions=tuple(questions))


@dataclass(frozen=True)
class Proposal:
    """A prompt that asks an analyst whether a table's patients were analysed before, with a suggested answer.

    Attributes:
        question: The prompt. Its choices are the IDs of earlier analyses' patient populations, and `NEW` for new
            patients.
        population: The suggested population; None if there is no suggestion. `NEW` is never suggested, because assuming
            an overlap protects patients better.
        reason: Sentences on what a comparison with the earlier analyses' tables showed; "" if it showed nothing.
    """

    question: Clarification
    population: Population | None = None
    reason: str = ""


def propose(table: OwnTable, schema: Schema, private: Path, known: Sequence[Population]) -> Proposal:
    """Return a prompt that asks an analyst whether a table's patients were analysed before, with a suggested answer.

    The choices are the named patient populations of earlier tasks, or new patients. The suggestion, if there is one,
    comes from comparing the table's hashed records with those of the organisation's earlier analyses.

    Args:
        table: The analyst's table.
        schema: The schema of the table's columns.
        private: The organisation's private folder.
        known: The patient populations of earlier tasks, as `ledger.populations.populations_on` returns them.

    Raises:
        DataError: The table does not fit the schema.
    """
    choices = {each.id: f"Yes, all or some of them: {each.name}" for each in known}
    choices[NEW] = "No, these are other people"
    question = Clarification("Are these people also in an earlier question?", "", choices, option="population")
    table.private = private
    history = AnalysisHistory(private)
    named = [(each, earlier) for earlier in history.others() for each in known if _is_about_population(earlier, each)]
    if not named:
        return Proposal(question)
    patients, read = (
        Patients(numbers=_hashed_patient_numbers(table, schema, history)),
        _hash_all_records(table, schema, history),
    )
    similar = Proposal(question)
    for population, earlier in named:
        verdict, which = patients.verdict(read, earlier), f"your table for “{population.name}”"
        if verdict == Verdict.SAME:
            return Proposal(question, population, f"Probably yes: many of these people are in {which}.")
        has_columns = earlier.read.columns.keys() <= read.columns.keys()
        if verdict == Verdict.UNKNOWN and has_columns and similar.population is None:
            similar = Proposal(question, population, f"Probably yes: this table has the columns of {which}.")
        elif verdict == Verdict.SAME_NUMBERS and not similar.reason:
            similar = Proposal(question, None, f"This table shares IDs with {which}. {_NUMBERING_CAVEAT}")
    return similar


def _is_about_population(earlier: PastAnalysis, population: Population) -> bool:
    """Return whether an earlier analysis was declared to be about this patient population, comparing their IDs."""
    return earlier.population is not None and earlier.population.id == population.id


def _by_population(analyses: Iterable[PastAnalysis]) -> dict[Population, list[PastAnalysis]]:
    """Group earlier analyses by the patient population that each was declared to be about; omit those without one.

    Populations are compared by ID. If one was renamed, its key has the name from the first, that is newest, analysis.
    """
    newest: dict[str, Population] = {}
    grouped: dict[Population, list[PastAnalysis]] = {}
    for earlier in analyses:
        if earlier.population is not None:
            grouped.setdefault(newest.setdefault(earlier.population.id, earlier.population), []).append(earlier)
    return grouped


def _hash_all_records(table: OwnTable, schema: Schema, history: AnalysisHistory) -> RecordHashes:
    """Return keyed hashes of a table's records in all the schema's columns, even those that the analysis ignores."""
    records, _ = table.records(schema, held_out=False)
    return RecordHashes.of_table(history.hasher, records, [column.name for column in schema.columns])


def _hashed_patient_numbers(table: OwnTable, schema: Schema, history: AnalysisHistory) -> PatientNumbers | None:
    """Return keyed hashes of a table's patient IDs; None if the table has no column of IDs."""
    try:
        numbers = table.patient_numbers(schema)
    except TableError as error:
        raise DataError(error.message, code=error.code, remedy=error.remedy) from error
    return None if numbers is None else PatientNumbers(numbers[0], history.hasher.patients(numbers[1]))


def _patient_numbers_in(read: RecordHashes) -> PatientNumbers | None:
    """Return the distinct hashed patient IDs among an analysis's records; None if they have no IDs."""
    return PatientNumbers(0, np.unique(read.people[read.people != 0])) if read.has_patient_numbers else None


def _answers_file(private: Path) -> Path:
    return private / "studies" / "populations.json"


def _stored_answers(private: Path) -> dict[str, dict[str, Mapping[str, Any]]]:
    """Return the data manager's stored answers on whether two patient populations overlap, keyed by both IDs."""
    remedy = "Restore it from a backup. If you delete it, say again which populations have the same people."
    return read_json(_answers_file(private), _parse_answers, missing={}, remedy=remedy)


def overlapping_pairs(file: Path) -> list[tuple[str, str]]:
    """Return the pairs of populations that may share patients, by a file of answers; or raise DamagedFileError."""
    answers = read_json(file, _parse_answers)
    return [(own, other) for own in answers for other, given in answers[own].items() if given["answer"] != _NO]


def _parse_answers(stored: Mapping[str, Answers]) -> dict[str, dict[str, Mapping[str, Any]]]:
    return {
        own: {other: {"answer": given["answer"], "found": given["found"]} for other, given in answers.items()}
        for own, answers in stored.items()
    }
