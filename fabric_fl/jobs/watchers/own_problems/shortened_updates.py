"""Notice if a task's limits remove most of this organisation's update in round after round.

Only the trainer sees an update before it is clipped, so the finding is kept in its private folder.
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterable
from pathlib import Path

import numpy as np

from fabric_fl.aggregation import Tensors
from fabric_fl.aggregation.quantisation import quantisation_for
from fabric_fl.aggregation.usual_range import USUAL_BOUND
from fabric_fl.aggregation.wide import WideTensors
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.notices import Notice, Notify
from fabric_fl.reporting.problems import TaskProblem
from fabric_fl.tasks.taskfields import DEFAULT_RULE
from fl_chaincode.records import Task
from fl_chaincode.specification import ALL_WIDE, WIDE_FACTOR
from hlf.osutil.json_files import json_object, read_cache, write_json

_ROUNDS = 3
"""So many shortened updates in a row are a problem. The first updates of a sound task can be long, too."""


class ShortenedUpdates:
    """Counts an organisation's consecutive updates that have lost over half of their length to a task's limits."""

    def __init__(self, private: Path, task: Task) -> None:
        self._path = private / task.id / "shortened.json"
        self._task = task
        self._is_wide = task.quantisation.wide == ALL_WIDE
        self._limit = task.quantisation.bound * 2.0**-task.quantisation.f * (WIDE_FACTOR if self._is_wide else 1)
        self._norm = float(task.aggregation.norm or "inf")

    def note(self, number: int, delta: Tensors, notify: Notify) -> None:
        """Record the update for model `number`, and notify the user if it makes the problem appear."""
        if not self._is_wide:  # The limit is then that of the trained weights.
            delta = WideTensors(self._task.quantisation.wide, delta.layout).without(delta)
        if not self._is_shortened(delta):
            self._path.unlink(missing_ok=True)
            return
        is_known = self.problem() is not None
        largest = max(float(np.abs(array).max(initial=0)) for array in delta.arrays())
        sizes = self._sizes() | {str(number): (largest, _length(delta.arrays()))}
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_json(self._path, sizes)
        if not is_known and (problem := self.problem()):
            notify(Notice("FL-WARN-SHORTENED", f"{self._task.id}: {problem}"))

    def problem(self) -> TaskProblem | None:
        """Return the problem, without its members; None if there is none, or if the updates fit again."""
        sizes = self._sizes().values()
        if len(sizes) < min(_ROUNDS, self._task.rounds):
            return None
        largest, length = map(max, zip(*sizes, strict=True))
        limits, settings = [], []
        if largest > self._limit:
            limits.append(f"each weight's change to ±{self._limit:.7g}")
            settings.append(quantisation_for(largest))
        if length > self._norm:
            limits.append(f"an update's length to {self._norm:g}")
            rule = self._task.aggregation.to_json() | {"norm": 10 ** math.ceil(math.log10(2 * length))}
            settings.append(f"aggregation={json.dumps(rule)}")
        finding = (
            f"The task limits {' and '.join(limits)}. That has removed most of your update in round after round, so "
            "the model may have learnt little."
        )
        advice = "Scale the features and the target to about 1, and check that the learning rate is not too high."
        if all(settings):
            advice += f" To keep your data unscaled, create a new task with `{', '.join(settings)}`."
        return TaskProblem("shortened", (), finding, advice)

    def _is_shortened(self, delta: Tensors) -> bool:
        """Return whether limits remove most of an update. Stricter ones that the creator has chosen do not count."""
        limit = self._limit if self._task.quantisation.bound >= USUAL_BOUND else math.inf
        is_default = self._norm == float(DEFAULT_RULE["norm"])
        length = _length(delta.arrays())
        if is_default and length > 2 * self._norm:
            return True
        if length <= limit:
            return False
        clipped = _length(np.clip(array, -limit, limit) for array in delta.arrays())
        return 2 * clipped < min(length, self._norm)

    def _sizes(self) -> dict[str, tuple[float, float]]:
        """Return the largest change and the length of each shortened update, by its model's number."""
        return read_cache(self._path, json_object, {})


def _length(arrays: Iterable[Array]) -> float:
    flat = (array.reshape(-1) for array in arrays)
    return math.sqrt(sum(float(np.einsum("i,i", values, values, dtype=np.float64)) for values in flat))
