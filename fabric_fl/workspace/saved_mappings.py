"""A person's answers about a table, for one task and for earlier ones, so that the next table needs fewer."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from fabric_fl.data import ReadingOptions
from fabric_fl.data.mapping.build_preview import Known
from fabric_fl.data.options import column_of, meanings, reading_of
from fabric_fl.workspace.folder import Desk
from fabric_fl.workspace.users import Actor
from hlf.osutil.atomic_write import PRIVATE, write_whole

_KNOWN, _NOTHING = "match.json", "nothing.json"


@dataclass(frozen=True)
class Choice:
    """With what somebody would take part in a task.

    Attributes:
        file: The table's id at the desk; "" where none was brought.
        said: How it is to be read.
        hands: Who has said that.
    """

    file: str = ""
    said: ReadingOptions = field(default_factory=ReadingOptions)
    hands: tuple[Actor, ...] = ()


class Choices:
    """What was said at one desk."""

    def __init__(self, desk: Desk) -> None:
        """Name the desk."""
        self._desk = desk

    def of(self, task: str) -> Choice:
        """Return what was said for a task; at first what holds for each table here."""
        with suppress(OSError, ValueError, KeyError, TypeError):
            fields = json.loads(self._file(task).read_text(encoding="utf-8"))
            hands = tuple(map(Actor.from_json, fields.get("hands", ())))
            return Choice(fields["file"], reading_of(fields["said"]), hands)
        return Choice(said=ReadingOptions(missing=self.nothing))

    def with_tables(self) -> dict[str, Choice]:
        """Return the choices that name a table, by task."""
        tasks = (file.stem for file in self._desk.parts.glob("*.match"))
        return {task: choice for task in tasks if (choice := self.of(task)).file}

    def keep(self, task: str, choice: Choice) -> None:
        """Keep what was said for a task, until it is said anew."""
        _write(self._file(task), asdict(choice))

    @property
    def known(self) -> Mapping[str, Known]:
        """Return how earlier tables had columns."""
        with suppress(OSError, ValueError, TypeError):
            fields = json.loads((self._desk.root / _KNOWN).read_text(encoding="utf-8"))
            return {name: Known(**known) for name, known in fields.items()}
        return {}

    def remember(self, reading: ReadingOptions) -> None:
        """Remember for the next tables how one was read that took part."""
        new = {
            name: Known(
                header,
                _words(reading.yes, name),
                _words(reading.no, name),
                reading.units.get(name, ""),
                dict(reading.levels.get(name, {})),
            )
            for header, said in reading.columns.items()
            for name in meanings(said)
        }
        replaced = {column_of(name) for name in new}  # a time is either a column or counted between dates
        old = {name: known for name, known in self.known.items() if column_of(name) not in replaced}
        _write(self._desk.root / _KNOWN, {name: asdict(known) for name, known in (old | new).items()})
        self.remember_nothing(reading)

    @property
    def nothing(self) -> tuple[str, ...]:
        """Return the words that said in the last table that a value is not known."""
        with suppress(OSError, ValueError, TypeError):
            return tuple(map(str, json.loads((self._desk.root / _NOTHING).read_text(encoding="utf-8"))))
        return ()

    def remember_nothing(self, reading: ReadingOptions) -> None:
        """Remember these words for the next tables, but for numbers: there they may be values."""
        _write(self._desk.root / _NOTHING, [word for word in reading.missing if not re.search(r"\d", word)])

    def _file(self, task: str) -> Path:
        return self._desk.parts / f"{re.sub('[^a-z0-9-]', '_', task)}.match"


def _words(given: Mapping[str, str | Sequence[str]], name: str) -> list[str]:
    words = given.get(name, ())
    return [words] if isinstance(words, str) else list(words)


def _write(file: Path, fields: object) -> None:
    write_whole(file, json.dumps(fields, ensure_ascii=False), mode=PRIVATE)
