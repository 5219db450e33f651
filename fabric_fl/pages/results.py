"""What a kind of model shows of its results on the task's page, beside metrics: coefficients, curves, trees.

A kind with results has a `KindPage`, and a template in `templates` that is given `own.values`.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from fabric_fl.aggregation import ModelBlob
from fabric_fl.errors import FabricFLError
from fabric_fl.learning import TrainingTask
from fabric_fl.learning.kinds import kind_of, part_of
from fabric_fl.learning.savedmodel import predicts
from fabric_fl.pages.organisation import Organisation
from fabric_fl.pages.reports.results import shown
from fl_chaincode.records import Task

_KEPT = 64
"""Models whose results are remembered: a model with a digest never changes."""


@dataclass(frozen=True)
class KindPage:
    """How a kind's results are shown.

    Attributes:
        template: Is included in the task's page below its first sentence.
        values: Reads a committed model; what it returns is `own.values` in the template.
    """

    template: str
    values: Callable[[Task, ModelBlob], Any]


def _study(task: Task, model: ModelBlob) -> Any:
    return shown(part_of(task.model.kind, "results")(TrainingTask.from_spec(task), model))


def page_of(kind: str) -> KindPage | None:
    """Return how the results of a kind of models are shown; None where it shows none."""
    return KindPage("study.html", _study) if kind_of(kind).results else None


@dataclass(frozen=True)
class KindResult:
    """One task's results; `problem` says why there are none now."""

    template: str = ""
    values: Any = None
    problem: str = ""


class KindResults:
    """Read the newest model of tasks whose kind shows more than metrics.

    Args:
        organisation: Fetches models.
        page_of: Says how the results of a kind are shown.
    """

    def __init__(self, organisation: Organisation | None, page_of: Callable[[str], KindPage | None] = page_of) -> None:
        self._organisation = organisation
        self._page_of = page_of
        self._read: dict[str, KindResult] = {}
        self._lock = threading.Lock()

    def of(self, task: Mapping[str, Any], head: Mapping[str, Any]) -> KindResult | None:
        """Return what a task's newest model shows; None where its kind shows nothing, or before its first model."""
        page = self._page_of(task["model"]["kind"])
        if page is None or self._organisation is None or not head["j"]:
            return None
        with self._lock:
            if head["model"] in self._read:
                return self._read[head["model"]]
        record = Task.from_json(dict(task))
        try:
            result = KindResult(page.template, page.values(record, self._organisation.model(record, head["j"])))
        except FabricFLError as error:
            return KindResult(problem=f"The newest model cannot be shown: {error.message}. {error.remedy}")
        with self._lock:
            while len(self._read) >= _KEPT:
                del self._read[next(iter(self._read))]
            self._read[head["model"]] = result
        return result


def use_command(task: Mapping[str, Any]) -> str:
    """Return the command that uses a model, or take it out for other programs or as a spreadsheet's formula."""
    name, kind = task["id"], kind_of(task["model"]["kind"])
    if predicts(task) and not kind.results:
        return f"fabric-fl models predict {name} --data FILE.csv --out predictions.csv"
    useful = {name: form for name, form in kind.exports.items() if not form.code and (name != "file" or predicts(task))}
    suffix = next((form.suffix for form in useful.values() if form.suffix), "")
    if suffix:
        return f"fabric-fl models export {name} --out {name}{suffix}"
    if kind.results:
        return f"fabric-fl results {name} --format {'formula' if kind.outputs else 'csv'}"
    return f"fabric-fl models fetch {name} --out {name}.safetensors"
