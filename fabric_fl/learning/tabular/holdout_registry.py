"""Record how a table was first split into training and held-out records, so that later tasks keep the same split.

Records are held out by a hash of their values under a schema. A task with other columns would hold out other records.
So each table is always split by the first schema that can read it, and held-out records are never trained on later.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from pathlib import Path

from fabric_fl.data import SchemaError
from fabric_fl.data.schema import Schema
from fabric_fl.data.spec import DataSpec
from fabric_fl.learning.datasets.known_records import LOST_HOLDOUT_REMEDY
from fabric_fl.notices import warn
from hlf.osutil.json_files import json_strings, read_json, write_json

logger = logging.getLogger(__name__)


class FirstSchemas:
    """The saved schemas with which an organisation first split its tables into training and held-out records.

    Args:
        private: The organisation's private folder, in which the schemas are saved.
    """

    def __init__(self, private: Path) -> None:
        self._file = private / ".holdouts"  # The leading dot avoids a clash with any task's ID.

    def __iter__(self) -> Iterator[Schema]:
        """Yield the schemas, oldest first."""
        for text in self._load_schema_texts():
            try:
                yield DataSpec.from_text(text).schema
            except SchemaError as error:  # A later version may have written it.
                warn(logger, "FL-WARN-PRIVATE-FOLDER", "%s: %s", self._file, error.message)

    def add(self, schema: Schema) -> None:
        """Save the schema with which a table was first split. If that fails, only a warning is logged."""
        texts = [*self._load_schema_texts(), DataSpec(schema).to_text()]
        try:
            self._file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_json(self._file, texts, durable=True, ensure_ascii=False)
        except OSError as error:
            warn(
                logger,
                "FL-WARN-PRIVATE-FOLDER",
                "a task with other columns may hold out other records: %s: %s",
                self._file,
                error.strerror,
            )

    def _load_schema_texts(self) -> list[str]:
        return read_json(self._file, json_strings, missing=[], remedy=LOST_HOLDOUT_REMEDY)
