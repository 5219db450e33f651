"""Several studies: this one and each earlier one differ in at least ten of our patients, or in none.

Otherwise whoever subtracts the sums of two studies reads the few patients in whom they differ. The rule holds for who
takes part, and for each column that both studies have read. An organisation sees to it at home, before it joins.

Its private folder has a file for each study: who took part and with which values, as keyed hashes (HMAC-SHA256). Before
the next study the table is compared with each of them. New patients wait while they are fewer than ten; where others
have gone, or have other values, some more are left out until it is ten. Who that is is drawn anew for each study.
Masked training is a study, too.
"""

from __future__ import annotations

import hashlib
import hmac
import io
import json
import secrets
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import Any, Self

import numpy as np
import numpy.typing as npt

from fabric_fl.data import Table, Terms
from fabric_fl.data.block import Mask, missing_in
from fabric_fl.data.distinct import distinct
from fabric_fl.data.schema import Category, Column, Number
from fabric_fl.data.words import heading
from fabric_fl.learning.arrays import Array
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.ownkey import own_key
from hlf.machine.system import lock
from hlf.machine.wholefile import PRIVATE, write_whole

Hashes = npt.NDArray[np.uint64]

TURNS = 50
"""So often somebody more is left out before the organisation cannot join with this table."""
_ODD = np.uint64(0x9E3779B97F4A7C15)
_ABOUT, _HASHES, _PEOPLE, _RECORD, _COPY = "about", "hashes", "people", "record", ".table"
_REMEMBERED = 1 << 26  # bytes of a file that is not read again


class Keyed:
    """Hash what people's records say, with a key that never leaves the private folder.

    Args:
        private: The organisation's private folder.
    """

    def __init__(self, private: Path) -> None:
        self._key = hmac.digest(own_key(private), b"fabric-fl/earlier/v1", "sha256")

    def of(self, *words: str | bytes) -> int:
        """Return 64 bits, the same for the same words."""
        said = b"\n".join(word if isinstance(word, bytes) else word.encode() for word in words)
        return int.from_bytes(hmac.digest(self._key, said, "sha256")[:8], "little")

    def column(self, column: Column, table: Table) -> Hashes:
        """Return a hash of each record's value in a column; equal values have the same in every study."""
        values = table.values[column.name]
        kinds, _, _, places = distinct(values)
        words = (_word(column, value) if value != missing_in(values) else "" for value in kinds.tolist())
        name = heading(column.name)
        return np.array([self.of(name, column.kind, word) for word in words], np.uint64)[places]


def _word(column: Column, value: int) -> str:
    """Return what a value means in whatever schema: 62 and 62.0 are the same."""
    if isinstance(column, Number):
        return str(Decimal(value).scaleb(-column.decimals).normalize())
    if isinstance(column, Category):
        level = column.levels[value].name
        return f"{level}\n{column.join.get(level, '')}"  # a small level counts with that one
    return str(value)


@dataclass(frozen=True)
class Read:
    """What a study reads of an organisation's records, as keyed hashes.

    Attributes:
        columns: By name, one hash a record.
        people: Whose record it is, `[n]`; 0 where it names nobody. Without names a record is known by what it says.
    """

    columns: Mapping[str, Hashes]
    people: Hashes

    @classmethod
    def of_table(cls, keyed: Keyed, table: Table, columns: Sequence[str]) -> Self:
        """Hash these columns of a table."""
        read = {heading(name): keyed.column(table.schema.column(name), table) for name in columns}
        people = np.zeros(len(table), np.uint64)
        if table.groups is not None:
            known, places = np.unique(table.groups, return_inverse=True)
            nobody = missing_in(table.groups)
            named = [0 if group == nobody else keyed.of("patient", str(group)) for group in known.tolist()]
            people = np.array(named, np.uint64)[places]
        return cls(read, people)

    @classmethod
    def of_arrays(cls, keyed: Keyed, parts: Iterable[tuple[Array, Array]]) -> Self:
        """Hash examples, which have no columns: each as a whole."""
        hashes = [
            keyed.of(features.tobytes(), label.tobytes())
            for x, y in parts
            for features, label in zip(x, y, strict=True)
        ]
        return cls({_RECORD: np.array(hashes, np.uint64)}, np.zeros(len(hashes), np.uint64))

    def __len__(self) -> int:
        return len(self.people)

    def take(self, chosen: Mask) -> Read:
        """Return what it reads of these records."""
        return Read({name: hashes[chosen] for name, hashes in self.columns.items()}, self.people[chosen])

    def together(self, columns: Sequence[str]) -> Hashes:
        """Return one hash a record of what it says in these columns, and of whom."""
        total = self.people.copy()
        for name in columns:
            total += self.columns[name]
        return total

    def again(self, before: Read) -> Mask | None:
        """Return which records are those that a study began with; None where one of them is missing or has changed."""
        if self.columns.keys() != before.columns.keys():
            return None
        own, others = (_numbered(read.together(sorted(before.columns))) for read in (self, before))
        same = np.isin(own, others)
        return same if np.count_nonzero(same) == len(before) else None

    @cached_property
    def names(self) -> bool:
        """Return whether any record says whose it is."""
        return bool(self.people.any())

    @cached_property
    def patients(self) -> Hashes:
        """Return for each record a number for its patient: a record that names nobody is a patient of its own."""
        return np.where(self.people != 0, self.people, _numbered(self.together(sorted(self.columns))))


@dataclass(frozen=True)
class Earlier:
    """An earlier study.

    Attributes:
        task: Its task's id.
        least: Of its schema.
        read: What it has read of the organisation's records.
    """

    task: str
    least: int
    read: Read


@dataclass(frozen=True)
class Difference:
    """In whom two studies differ, as far as the columns tell that both have read.

    Attributes:
        patients: For each record of the later study a number for its patient.
        new: Its records of patients whom the earlier one did not have.
        both: Its records of patients who have as many in the earlier one.
        apart: How many patients are in one study alone, or have more records there.
        gone: How many patients the later study lacks.
        changed: By column, records with another value.
        names: Whether records say whose they are.
        pairs: For each record of the later study the place of the same one in the earlier one; -1 where there is none.
    """

    patients: Hashes
    new: Mask
    both: Mask
    apart: int
    gone: int
    changed: Mapping[str, Mask]
    names: bool
    pairs: npt.NDArray[np.int64]

    @classmethod
    def of(cls, now: Read, before: Read) -> Self:
        """Compare two studies."""
        common = sorted(now.columns.keys() & before.columns.keys())
        names = now.names and before.names
        if not names:
            now, before = (replace(read, people=np.zeros_like(read.people)) for read in (now, before))
        pairs = _pairs(now, before, common)
        paired = pairs >= 0
        changed = {}
        for name in common:
            changed[name] = np.zeros(len(now), np.bool_)
            changed[name][paired] = now.columns[name][paired] != before.columns[name][pairs[paired]]
        lost = np.ones(len(before), np.bool_)
        lost[pairs[paired]] = False
        here, there = now.patients, before.patients
        if not names:  # who has gone and who is new may be one patient, of whom several values were corrected
            gone = int(np.count_nonzero(lost))
            apart = max(int(np.count_nonzero(~paired)), gone)
            return cls(here, ~paired, paired, apart, gone, changed, names, pairs)
        others = np.union1d(here[~paired], there[lost])
        new = ~np.isin(here, there)
        both = ~new & ~np.isin(here, others)
        return cls(here, new, both, len(others), len(np.setdiff1d(there, here)), changed, names, pairs)

    def count(self, records: Mask) -> int:
        """Return how many patients have one of these records."""
        return len(np.unique(self.patients[records]))

    def few(self, least: int) -> bool:
        """Return whether the difference of both studies would tell of fewer than `least` patients."""
        if self.apart:
            return self.apart < least  # in as many patients every column differs, too
        return any(0 < self.count(records) < least for records in self.changed.values() if records.any())


def _pairs(now: Read, before: Read, common: Sequence[str]) -> npt.NDArray[np.int64]:
    """Return for each record the place of the same one in an earlier study; -1 where there is none.

    First come records that say the same, then those that differ in one column, then others of the same patient.
    """
    pairs = np.full(len(now), -1, np.int64)
    left, right = np.arange(len(now)), np.arange(len(before))
    own, others = now.together(common), before.together(common)

    def keys() -> Iterator[tuple[Hashes, Hashes]]:
        yield own, others
        for name in common:
            yield own - now.columns[name], others - before.columns[name]
        if now.names:
            yield now.people, before.people

    for mine, theirs in keys():
        if not len(left) or not len(right):
            break
        here, there = _numbered(mine[left]), _numbered(theirs[right])
        if mine is now.people:  # two records that name nobody are not of one patient
            here, there = np.where(mine[left] == 0, 0, here), np.where(theirs[right] == 0, 1, there)
        _, i, j = np.intersect1d(here, there, return_indices=True)
        pairs[left[i]] = right[j]
        left, right = np.delete(left, i), np.delete(right, j)
    return pairs


def _numbered(hashes: Hashes) -> Hashes:
    """Return hashes of which equal ones are numbered, so that all differ."""
    order = np.argsort(hashes, kind="stable")
    ordered = hashes[order]
    starts = np.flatnonzero(np.append(True, ordered[1:] != ordered[:-1])[: len(hashes)])
    number = np.arange(len(hashes)) - np.repeat(starts, np.diff(np.append(starts, len(hashes))))
    made = np.empty_like(hashes)
    made[order] = ordered + number.astype(np.uint64) * _ODD
    return made


def _drawn(patients: Hashes, seed: int) -> Hashes:
    """Return a number for each patient by which some are drawn: nobody knows hashes and seed outside of the house."""
    mixed = patients ^ np.uint64(seed)
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB)):
        mixed = (mixed ^ (mixed >> np.uint64(shift))) * np.uint64(factor)
    return np.asarray(mixed ^ (mixed >> np.uint64(31)))


@dataclass(frozen=True)
class Choice:
    """Who takes part in a study.

    Attributes:
        taken: Which records, `[n]`.
        least: In how many patients two studies differ, if they do.
        waiting: How many new patients wait until there are enough.
        left_out: How many others take no part.
        gone: How many patients an earlier study had and this one lacks, where that is why.
        corrected: How many values differ from those of an earlier study, where that is why.
        study: That earlier study.
    """

    taken: Mask = field(repr=False)
    least: int = 0
    waiting: int = 0
    left_out: int = 0
    gone: int = 0
    corrected: int = 0
    study: str = ""

    def then(self, step: Choice) -> Choice:
        """Return the choice after more were left out of those who were taken."""
        taken = self.taken.copy()
        taken[taken] = step.taken
        return Choice(
            taken,
            max(self.least, step.least),
            self.waiting + step.waiting,
            self.left_out + step.left_out,
            self.gone or step.gone,
            self.corrected or step.corrected,
            self.study or step.study,
        )

    @property
    def why(self) -> str:
        """Return why some take no part, as the organisation reads it; "" where everybody does."""
        least, said = in_words(self.least), []
        if self.waiting:
            wait, them = ("1 new one waits", "it") if self.waiting == 1 else (f"{self.waiting} new ones wait", "them")
            said.append(f"{wait} until there are {least}, so that the difference of two studies does not show {them}.")
        if self.left_out:
            why = []
            if self.gone:
                who = f"{_many(self.gone, 'patient')} of {self.study}"
                why.append(f"{who} {'takes' if self.gone == 1 else 'take'} no part here")
            if self.corrected:
                values = _many(self.corrected, "value")
                why.append(f"{values} {'was' if self.corrected == 1 else 'were'} corrected since {self.study}")
            others = f"{self.left_out} {'other is' if self.left_out == 1 else 'others are'} left out"
            said.append(
                f"{' and '.join(why) or f'A few patients of {self.study} have other records'}: {others}, so that both "
                f"studies differ in {least} patients."
            )
        return " ".join(said)


def _many(number: int, what: str) -> str:
    return f"{number:,} {what}{'' if number == 1 else 's'}"


def in_words(number: int) -> str:
    """Return a number as people say it in a sentence."""
    return "ten" if number == 10 else str(number)


def _step(read: Read, earlier: Earlier, least: int, draws: Hashes) -> Choice | None:
    """Return whom to leave out because of an earlier study; None where both differ in enough patients, or in none."""
    apart = Difference.of(read, earlier.read)
    if not apart.few(least):
        return None
    new = apart.count(apart.new)
    if new and new == apart.apart and not apart.gone:
        return Choice(~apart.new, least, waiting=new)
    lacking = least - (apart.apart if apart.names else apart.gone)
    drawn = np.unique(draws[apart.both])[:lacking]
    corrected = sum(int(np.count_nonzero(records)) for records in apart.changed.values())
    return Choice(
        ~np.isin(draws, drawn), least, left_out=len(drawn), gone=apart.gone, corrected=corrected, study=earlier.task
    )


class Studies:
    """What an organisation has told in earlier studies: a file for each in its private folder.

    Args:
        private: That folder.
    """

    def __init__(self, private: Path) -> None:
        self._private = private
        self._folder = private / "studies" / "earlier"
        self._known: dict[Path, Earlier] = {}

    @cached_property
    def keyed(self) -> Keyed:
        """Return what hashes the organisation's records."""
        return Keyed(self._private)

    def choose(self, study: str, read: Read, least: int) -> Choice:
        """Return who takes part in a study, so that it and each earlier one differ in enough patients, or in none.

        Args:
            study: A text that no other study has.
            read: What it would read of all records.
            least: Of the schema.

        Raises:
            DataError: The organisation cannot take part with this table (FL-DATA-EARLIER).
        """
        choice = Choice(np.ones(len(read), np.bool_))
        draws = _drawn(read.patients, self.keyed.of("draw", study))
        for _ in range(TURNS):
            step = self._step(study, read.take(choice.taken), least, draws[choice.taken])
            if step is None:
                if np.count_nonzero(choice.taken) < min(least, len(read)):
                    break
                return choice
            choice = choice.then(step)
        fewer = f"fewer than {in_words(choice.least)} patients"
        raise DataError(
            f"this table and that of {choice.study or 'an earlier study'} differ in {fewer}, and too many others would "
            "be left out to hide them",
            code="FL-DATA-EARLIER",
            remedy=f"Give the earlier table again, or wait until {in_words(choice.least)} patients are new.",
        )

    def _step(self, study: str, read: Read, least: int, draws: Hashes) -> Choice | None:
        """Return whom to leave out because of the newest of the earlier studies that needs it."""
        for file in self._files():
            if not file.stem.endswith(_name(study)):
                earlier = self._load(file)
                step = _step(read, earlier, max(least, earlier.least), draws)
                if step is not None:
                    return step
        return None

    def number(self, study: str, read: Read, least: int, tables: Mapping[str, int]) -> int:
        """Return the number of a table: it grows with enough patients who are new, or have new values in each column.

        Args:
            study: As for `choose`.
            read: What the study reads of those who take part.
            least: Of the schema.
            tables: By task, the number with which this organisation has joined it; 1 for others.
        """
        before: dict[int, list[Earlier]] = {}
        for file in self._files():
            if not file.stem.endswith(_name(study)):
                earlier = self._load(file)
                before.setdefault(tables.get(earlier.task, 1), []).append(earlier)
        new = {name: np.ones(len(read), np.bool_) for name in read.columns}
        for number in sorted(before):
            for earlier in before[number]:
                apart = Difference.of(read, earlier.read)
                for name in new:
                    new[name] &= (apart.pairs < 0) | apart.changed.get(name, np.False_)
            if any(len(np.unique(read.patients[records])) < least for records in new.values()):
                return number
        return max(before, default=0) + 1

    def begun(self, study: str) -> Earlier | None:
        """Return what a study has read that has begun already; None for one that has not."""
        file = self._file(study)
        return None if file is None else self._load(file)

    def newest(self, study: str) -> Earlier | None:
        """Return the newest of the earlier studies."""
        return next((self._load(file) for file in self._files() if not file.stem.endswith(_name(study))), None)

    def begin(
        self, study: str, task: str, read: Read, least: int, table: Table | None = None, *, compare: bool = True
    ) -> bool:
        """Write a study down before its first sum leaves the house.

        Args:
            study: As for `choose`.
            task: The task's id.
            read: What it reads of those who take part.
            least: Of the schema.
            table: A copy to keep, with which the study goes on if the organisation's own table changes.
            compare: Whether it has to differ from others; not if its first sums have left already.

        Returns:
            False where another study has begun since `choose`, so that somebody else has to take part.
        """
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with _alone(self._folder):
            if self._file(study) is not None:
                return True
            if compare and not self.choose(study, read, least).taken.all():
                return False
            number = 1 + max((int(file.stem.partition("-")[0]) for file in self._files()), default=0)
            file = self._folder / f"{number:08}-{_name(study)}.npz"
            if table is not None:
                _save_table(file.with_suffix(_COPY), table)
            _save_read(file, task, least, read)
        return True

    def copy(self, study: str | None = None) -> Table | None:
        """Return the table that is kept of a study, or the newest one; None where none is kept."""
        files = self._files() if study is None else filter(None, [self._file(study)])
        return next((_table(copy) for file in files if (copy := file.with_suffix(_COPY)).exists()), None)

    def forget_copies(self, is_running: Callable[[str], bool]) -> None:
        """Delete the tables of studies that have ended, but for the newest one.

        Args:
            is_running: Returns whether the task with this id has not ended.
        """
        if not self._folder.exists():
            return
        with _alone(self._folder):
            known = [file.with_suffix(_COPY) for file in self._files()]
            kept = [copy for copy in known if copy.exists()]
            ended = [copy for copy in kept[1:] if not is_running(self._load(copy.with_suffix(".npz")).task)]
            left = [copy for copy in self._folder.glob(f"*{_COPY}") if copy not in known]  # by who was killed
            for copy in (*ended, *left):
                copy.unlink(missing_ok=True)

    def forget_patient(self, patient: int, is_running: Callable[[str], bool]) -> tuple[str, ...]:
        """Put a random number in the place of a patient who asks to be deleted.

        His sums are out, so that he still counts when a later study is compared with those that had him.

        Args:
            patient: The fingerprint of his name, as in `Table.groups`.
            is_running: Returns whether the task with this id has not ended.

        Returns:
            The tasks whose notes had him, the newest first.

        Raises:
            DataError: A study that runs has him: it goes on with the same people until it ends (FL-DATA-RUNNING).
        """
        if not self._folder.exists():
            return ()
        own = np.uint64(self.keyed.of("patient", str(patient)))
        with _alone(self._folder):
            notes = [(file, earlier) for file in self._files() if (own == (earlier := _load(file)).read.people).any()]
            for _, earlier in notes:
                if is_running(earlier.task):
                    raise DataError(
                        f"{earlier.task} runs with records of this patient, and keeps whom it began with",
                        code="FL-DATA-RUNNING",
                        remedy=f"Wait for its end, or end it: `fabric-fl task cancel {earlier.task}`. Then try again.",
                    )
            for file, earlier in notes:
                copy = file.with_suffix(_COPY)
                if copy.exists():
                    table = _table(copy)
                    assert table.groups is not None
                    _save_table(copy, table.take(table.groups != patient))
                _save_read(file, earlier.task, earlier.least, _without(earlier.read, earlier.read.people == own))
                self._known.pop(file, None)
        return tuple(earlier.task for _, earlier in notes)

    def forget_all_copies(self) -> None:
        """Delete the tables of all studies; the organisation takes part in none any more."""
        if self._folder.exists():
            with _alone(self._folder):
                for copy in self._folder.glob(f"*{_COPY}"):
                    copy.unlink(missing_ok=True)

    def _load(self, file: Path) -> Earlier:
        if file in self._known:
            return self._known[file]
        earlier = _load(file)
        if file.stat().st_size < _REMEMBERED:
            self._known[file] = earlier
        return earlier

    def _files(self) -> list[Path]:
        """Return the files of all studies, the newest first."""
        return sorted(self._folder.glob("*.npz"), reverse=True)

    def _file(self, study: str) -> Path | None:
        return next((file for file in self._files() if file.stem.endswith(_name(study))), None)


def always_others() -> DataError:
    """Return the error where another study has begun each time that somebody was chosen."""
    return DataError("other studies begin all the time; start again when they have", code="FL-DATA-EARLIER")


def _name(study: str) -> str:
    return hashlib.sha256(study.encode()).hexdigest()[:32]


def _by_place(columns: Mapping[str, Array]) -> dict[str, Array]:
    """Return columns by their place, because names of files have no slashes."""
    return {str(place): values for place, values in enumerate(columns.values())}


def _arrays(table: Table) -> dict[str, Array]:
    groups = {} if table.groups is None else {_PEOPLE: table.groups}
    return {"rows": table.rows, **groups, **_by_place(table.values)}


def _without(read: Read, forgotten: Mask) -> Read:
    """Return what was read, with random numbers in the place of one patient's records."""

    def drawn() -> np.uint64:
        return np.uint64(secrets.randbits(64) | 1)

    columns = {name: hashes.copy() for name, hashes in read.columns.items()}
    for hashes in columns.values():
        hashes[forgotten] = [drawn() for _ in range(np.count_nonzero(forgotten))]
    return Read(columns, np.where(forgotten, drawn(), read.people))


def _save_read(file: Path, task: str, least: int, read: Read) -> None:
    about = {"v": 1, "task": task, "least": least, "columns": list(read.columns)}
    _save(file, about, {_HASHES: np.stack([read.people, *read.columns.values()])})


def _save_table(file: Path, table: Table) -> None:
    _save(file, {"terms": Terms(table.schema).to_text(), "columns": list(table.values)}, _arrays(table))


def _table(file: Path) -> Table:
    about, arrays = _read(file)
    schema = Terms.from_text(about["terms"]).schema
    values = {name: arrays[str(place)] for place, name in enumerate(about["columns"])}
    return Table(schema, values, arrays["rows"], groups=arrays.get(_PEOPLE))


def _load(file: Path) -> Earlier:
    about, arrays = _read(file)
    people, *columns = arrays[_HASHES]
    return Earlier(about["task"], about["least"], Read(dict(zip(about["columns"], columns, strict=True)), people))


def _save(file: Path, about: Mapping[str, Any], arrays: Mapping[str, Array]) -> None:
    content = io.BytesIO()
    everything: dict[str, Any] = {_ABOUT: np.array(json.dumps(about)), **arrays}
    np.savez(content, **everything)
    write_whole(file, content.getvalue(), mode=PRIVATE, durable=True)


def _read(file: Path) -> tuple[dict[str, Any], dict[str, Array]]:
    try:
        with np.load(file, allow_pickle=False) as content:
            arrays = {name: content[name] for name in content.files}
        return json.loads(str(arrays.pop(_ABOUT))), arrays
    except (OSError, ValueError, KeyError, EOFError) as error:
        raise DataError(
            f"{file} cannot be read, which says whom an earlier study has read: {error}",
            code="FL-DATA-EARLIER",
            remedy="Restore it from a backup of the private folder. Without it nobody can say whom the difference of "
            "two studies would show.",
        ) from error


@contextmanager
def _alone(folder: Path) -> Iterator[None]:
    """Keep other processes waiting: two studies that begin at once have to know of each other."""
    with (folder / "lock").open("a") as file:
        with suppress(OSError):  # a file system without locks
            lock(file, wait=True)
        yield
