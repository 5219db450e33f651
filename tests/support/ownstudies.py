"""An organisation that takes part in one study after the other, with a table of its own that changes."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from studies import schema

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.analyses.jobs.trainer import SumsTrainer
from fabric_fl.analyses.registry import new_study
from fabric_fl.data import DataSpec, ReadingOptions
from fabric_fl.disclosure.records.rules import OwnRules
from fabric_fl.learning import NumpyTrainer, TrainingTask


class Organisation:
    """One that goes through the program's own steps, up to the first sum of each study.

    Args:
        private: Its private folder.
        text: The schema of all its studies.
        rules: What it asks of studies.
    """

    def __init__(self, private: Path, text: str, rules: OwnRules | None = None) -> None:
        self.private, self.rules = private, rules or OwnRules()
        self.terms = DataSpec(schema(text))

    def task(self, name: str, kind: str = "summary", **fields: Any) -> TrainingTask:
        """Return a study's task."""
        study = new_study(kind, {"organisations": 3, **fields}, self.terms)
        data = self.terms.to_text()
        return TrainingTask(kind, study.architecture, "none", "sgd", "1", 1, 1, 1, data=data, id=name)

    def trainer(self, table: pd.DataFrame | Path, **reading: Any) -> SumsTrainer:
        """Return the trainer of a program that has just started."""
        own = NumpyTrainer(table, reading=ReadingOptions(decimal=".", **reading))
        own.table.rules = self.rules
        return SumsTrainer(own, self.private)

    def send(self, table: pd.DataFrame | Path, task: TrainingTask, **reading: Any) -> np.ndarray[Any, Any]:
        """Send the first sums, and return in which rows of the table those stood who took part, from 0."""
        trainer = self.trainer(table, **reading)
        study, _, _ = trainer._records(task)
        trainer.train(task, ModelBlob(Tensors.in_order([("sums", np.zeros(study.size, np.float32))])), 1)
        return trainer._records(task)[1].rows - 1

    def frame(self, people: Mapping[int, Mapping[str, Any]]) -> pd.DataFrame:
        """Return a table of people by their number, which is the column `patient`."""
        return pd.DataFrame([{"patient": f"P{number}", **values} for number, values in people.items()])
