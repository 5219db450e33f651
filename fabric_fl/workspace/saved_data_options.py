"""Save the data options of `participant run` in the organisation's private folder, for later commands to reuse.

Later commands, such as `compare`, then read the same records in the same way.
"""

from __future__ import annotations

from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

from hlf.osutil.json_files import read_cache, write_json

if TYPE_CHECKING:
    from fabric_fl.data import ReadingOptions

_FILE = "data.json"


@dataclass(frozen=True)
class SavedDataOptions:
    """The data options that `participant run` was given for a task.

    Attributes:
        data: The file to train on.
        holdout: The held-out records, as a share of `data` or as another file; None if there are none.
        reading: The options for reading the file.
        is_log: Whether the file is a log of decisions.
    """

    data: Path
    holdout: Path | float | None
    reading: ReadingOptions
    is_log: bool = False

    def keep(self, private: Path, task: str) -> None:
        """Save the options for a task in the private folder.

        Raises:
            JournalError: The private folder cannot be written.
        """
        from fabric_fl.jobs.journal import make_folder, writing

        holdout = str(self.holdout.absolute()) if isinstance(self.holdout, Path) else self.holdout
        record = {"data": str(self.data.absolute()), "holdout": holdout, "reading": asdict(self.reading)}
        record |= {"is_log": True} if self.is_log else {}
        file = private / task / _FILE
        make_folder(file.parent)
        with writing(file):
            write_json(file, record, ensure_ascii=False)

    def options(self) -> list[str]:
        """Return the saved data settings as command-line arguments: `--data` or `--log`, `--holdout` and others."""
        words = ["--log" if self.is_log else "--data", _display_path(self.data)]
        if self.holdout is not None:
            words += ["--holdout", _display_path(self.holdout) if isinstance(self.holdout, Path) else str(self.holdout)]
        return words + self.reading.arguments()

    @classmethod
    def kept(cls, private: Path, task: str) -> Self | None:
        """Load the options that were saved for a task; None if there are none or they cannot be read."""
        return read_cache(private / task / _FILE, cls._from_json, None)

    @classmethod
    def _from_json(cls, record: Any) -> Self:
        from fabric_fl.data.options import reading_of

        holdout = record["holdout"]
        return cls(
            Path(record["data"]),
            Path(holdout) if isinstance(holdout, str) else holdout,
            reading_of(record["reading"]),
            record.get("is_log", False),
        )


def _display_path(path: Path) -> str:
    here = Path.cwd()
    return str(path.relative_to(here)) if path.is_relative_to(here) else str(path)
