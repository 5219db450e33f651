"""Read the data options of `participant run` and of similar commands: the holdout, and how to read a table."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from fabric_fl.cli.support import terminal
from fabric_fl.errors import FabricFLError
from hlf.osutil.json_files import read_json

if TYPE_CHECKING:
    from fabric_fl.data import ReadingOptions


def reading_in(file: Path) -> ReadingOptions:
    """Load `ReadingOptions`, which say how to read a table's columns and values, from a JSON file.

    Raises:
        FabricFLError: The file cannot be read, or does not hold reading options.
    """
    from fabric_fl.data.options import reading_of

    remedy = "Match the table's columns again in the web interface, or pass options such as --column."
    return read_json(file, reading_of, error=partial(FabricFLError, code="FL-DATA-OPTION"), remedy=remedy)


def with_confirmed(
    reading: ReadingOptions, table: Path | None, task: str | None, profile: Path | None
) -> ReadingOptions:
    """Complete a command's options for reading a table with the column mapping that `data match` saved for the task."""
    from fabric_fl.workspace.confirmed_matches import ConfirmedMatch
    from fabric_fl.workspace.folder import Workspace
    from hlf.profile import ConnectionProfile

    if table is None or not table.is_file() or task is None or profile is None:
        return reading
    completed = ConfirmedMatch(Workspace(ConnectionProfile.load(profile).folder), task).complete(table, reading)
    if sorted(completed.arguments()) == sorted(reading.arguments()):
        return reading
    terminal.echo(f"{table.name} is read with the options that were confirmed in `data match`.", err=True)
    return completed


def share_or_file(holdout: str | None) -> Path | float | None:
    """Parse the value of `--holdout`: a fraction of the records such as 0.2, or else the path of a file."""
    if holdout is None:
        return None
    try:
        return float(holdout)
    except ValueError:
        return Path(holdout)
