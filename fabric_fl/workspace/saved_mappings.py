"""Store a person's column mappings for a task, and reuse earlier ones so that the next table needs fewer answers."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from fabric_fl.data import ReadingOptions
from fabric_fl.data.mapping.build_preview import EarlierMapping
from fabric_fl.data.options import column_of, mapping_targets, reading_of
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import Actor
from hlf.osutil.json_files import json_strings, read_cache, write_json

_MAPPINGS_FILE, _MISSING_WORDS_FILE = "match.json", "nothing.json"
CHECK_SUFFIX = "_check"
"""Follows a task's ID in the name of the choice with which its model is checked. No ID has an underscore."""


@dataclass(frozen=True)
class TableChoice:
    """The data table that a user chose for a task, and how to parse it.

    Attributes:
        file: The table's ID in the workspace; "" if none was added.
        said: The options for parsing the table and mapping its columns.
        hands: The people who gave these options.
        holdout: The ID of a second table, with the held-out records of a task with noise; "" if none was added.
    """

    file: str = ""
    said: ReadingOptions = field(default_factory=ReadingOptions)
    hands: tuple[Actor, ...] = ()
    holdout: str = ""

    @property
    def tables(self) -> list[str]:
        """The IDs of the chosen tables."""
        return [table for table in (self.file, self.holdout) if table]


class ChoiceStore:
    """Stores which table a user chose for each task and how to parse it, and column mappings to propose again."""

    def __init__(self, workspace: Workspace) -> None:
        """Use the choices in this workspace."""
        self._workspace = workspace

    def of(self, task: str) -> TableChoice:
        """Return the table and parsing options that a user chose for a task.

        If none were saved, the result has no table, and its only option is the list of cell texts, such as "n/a", that
        meant a missing value in an earlier table.
        """

        def parse(fields: Any) -> TableChoice:
            hands = tuple(map(Actor.from_json, fields.get("hands", ())))
            return TableChoice(fields["file"], reading_of(fields["said"]), hands, fields.get("holdout", ""))

        saved = read_cache(self._choice_file(task), parse, None)
        return saved or TableChoice(said=ReadingOptions(missing=self.missing_words))

    def with_tables(self) -> dict[str, TableChoice]:
        """Return, by task ID, the saved choices of table and parsing options that still refer to a table."""
        tasks = (file.stem for file in self._workspace.jobs.glob("*.match"))
        return {task: choice for task in tasks if (choice := self.of(task)).tables}

    def save(self, task: str, choice: TableChoice) -> None:
        """Save the table and parsing options that a user chose for a task, replacing an earlier choice."""
        _write_private_json(self._choice_file(task), asdict(choice))

    @property
    def earlier_mappings(self) -> Mapping[str, EarlierMapping]:
        """Return how each schema column was read from earlier tables, to propose the same for a new table.

        Each entry has the table's header, the unit, and the cell texts that meant yes, no or each category.
        """
        file = self._workspace.root / _MAPPINGS_FILE
        return read_cache(file, lambda fields: {name: EarlierMapping(**known) for name, known in fields.items()}, {})

    def remember(self, reading: ReadingOptions) -> None:
        """Save the column mappings that were used for a table, so that they can be proposed for later tables."""
        new = {
            name: EarlierMapping(
                header,
                _words_for_column(reading.yes, name),
                _words_for_column(reading.no, name),
                reading.units.get(name, ""),
                dict(reading.levels.get(name, {})),
            )
            for header, said in reading.columns.items()
            for name in mapping_targets(said)
        }
        replaced = {column_of(name) for name in new}  # A time from dates replaces one from a column, and vice versa.
        old = {name: known for name, known in self.earlier_mappings.items() if column_of(name) not in replaced}
        _write_private_json(
            self._workspace.root / _MAPPINGS_FILE, {name: asdict(known) for name, known in (old | new).items()}
        )
        self.remember_missing_words(reading)

    @property
    def missing_words(self) -> tuple[str, ...]:
        """The cell texts, such as "n/a", that were last saved as meaning a missing value, to propose for new tables."""
        return tuple(read_cache(self._workspace.root / _MISSING_WORDS_FILE, json_strings, []))

    def remember_missing_words(self, reading: ReadingOptions) -> None:
        """Save the cell texts that mean a missing value, such as "n/a", to propose them for later tables.

        Texts with digits, such as "99", are not saved, because they may be real values in another table.
        """
        _write_private_json(
            self._workspace.root / _MISSING_WORDS_FILE, [word for word in reading.missing if not re.search(r"\d", word)]
        )

    def _choice_file(self, task: str) -> Path:
        return self._workspace.jobs / f"{re.sub('[^a-z0-9-]', '_', task)}.match"


def _words_for_column(given: Mapping[str, str | Sequence[str]], name: str) -> list[str]:
    """Return the cell texts that `given` lists for a column, always as a list; empty if it has no entry."""
    words = given.get(name, ())
    return [words] if isinstance(words, str) else list(words)


def _write_private_json(file: Path, fields: object) -> None:
    write_json(file, fields, ensure_ascii=False)
