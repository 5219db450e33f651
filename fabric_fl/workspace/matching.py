"""Look at a data manager's table for one question, and ask what only they know about it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from fabric_fl.analyses.text.headline import analysis_in
from fabric_fl.data import DataSpec, ReadingOptions, Schema
from fabric_fl.data.mapping.build_preview import Known, look
from fabric_fl.data.mapping.preview import Need, TablePreview
from fabric_fl.learning.disclosure.history_store import Notes
from fabric_fl.learning.disclosure.populations import patients_of
from fabric_fl.tabular.local_table import OwnTable

if TYPE_CHECKING:
    from fl_chaincode.records import Task
    from hlf.profile import ParticipantFile


def own_schema(terms: DataSpec, msp_id: str) -> Schema:
    """Return the columns that a question needs from one organisation."""
    return terms.schema if terms.crossing is None else terms.crossing.schema_of(terms.schema, msp_id)


def look_for(
    terms: DataSpec,
    file: Path,
    said: ReadingOptions,
    known: Mapping[str, Known],
    own: ParticipantFile,
    task: Task | None = None,
) -> TablePreview:
    """Return how a table is understood for a question. Once it fits, add the questions about its patients.

    Args:
        terms: What the question says of all tables.
        file: The table.
        said: What the data manager has said so far.
        known: By column, how an earlier table had it.
        own: The organisation's participant.json.
        task: The task, if its analysis is to ask its own questions.

    Raises:
        TableError: It is not a table.
    """
    seen = look(file, own_schema(terms, own.msp_id), said, known)
    if not seen.is_ready or terms.crossing is not None:
        return seen
    table = OwnTable(file, reading=seen.reading)
    asked = [*patients_of(terms, table, Notes(own.private)).questions] if terms.population else []
    if task is not None and (analysis := analysis_in(task)):
        asked += analysis.table_questions(table.records(terms.schema, held_out=False)[0])
    return replace(seen, needs=[Need.of(question) for question in asked if question.key not in said.answers])
