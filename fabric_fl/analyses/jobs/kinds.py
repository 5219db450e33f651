"""Build the `ModelKind` of each analysis: the object that gives a task its trainer, settings, results and exports.

An analysis runs like federated training, but its updates hold totals over records, which a `Study` subclass computes.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fabric_fl.aggregation import ModelBlob
from fabric_fl.analyses.computation import Study
from fabric_fl.analyses.jobs.auxiliary_kinds import TotalsKind
from fabric_fl.analyses.jobs.model_kind import (
    committed_numbers,
    describe_again,
    describe_study,
    has_planned_options,
    replay_difference,
    review_design,
    study_of,
    study_results,
)
from fabric_fl.analyses.registry import analysis_of, as_study, new_study, study_class
from fabric_fl.analyses.report import Report
from fabric_fl.data import DataSpec, Table
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.model_kind import AnalysisHooks, ModelKind
from fabric_fl.learning.models.description import ModelDescription, ModelRequest
from fabric_fl.learning.registry import FILE_EXPORT, LINKED, MASKED_SUMS, STUDIES, XGBOOST_EXPORT
from fabric_fl.learning.trainer import Trainer, TrainingTask
from fl_chaincode.records import Round, Task

if TYPE_CHECKING:
    from fabric_fl.jobs.context import JobContext, Participation, RunOptions
    from fabric_fl.jobs.roles.masked_trainer import MaskedRole
    from fabric_fl.jobs.roles.trainer import CustomRole

_ITERATED: Mapping[str, Any] = {
    "scoring": {"rule": "standing"},  # so that the metric `step` is published
    "stop": {"metric": "step", "direction": "min", "target": 10, "patience": None, "min_delta": 0},
}
"""The task fields of an iterative analysis. It ends at a step of at most 10 millionths of a standard error."""


def _take_part_in_curves(part: Participation, task: Task, options: RunOptions) -> None:
    from fabric_fl.analyses.jobs.curves import take_part_in_curves

    take_part_in_curves(part, task, options)


def _linked_role(job: JobContext, masked: MaskedRole) -> CustomRole:
    from fabric_fl.analyses.jobs.linked_role import LinkedRole

    return LinkedRole(job, masked)


def _linked_pieces(task: Task, round_: Round) -> Mapping[str, Mapping[str, int]]:
    from fabric_fl.analyses.linked.tasks import pieces_of

    return pieces_of(task, round_)


class _AnalysisKind(TotalsKind):
    holds_out = False
    counts = 2  # The column histograms that precede the task are randomly rounded to multiples of three.
    hooks = AnalysisHooks(
        analysis=analysis_of,
        options=new_study,
        review=review_design,
        follow_up=_take_part_in_curves,
        again=describe_again,
    )


class StudyKind(_AnalysisKind):
    """An analysis that adds up totals over each organisation's own records."""

    hooks = replace(_AnalysisKind.hooks, replay=replay_difference)
    describe = staticmethod(describe_study)
    results = staticmethod(study_results)

    def __init__(self, study: type[Study]) -> None:
        self.fields = study.options
        self.task = {**MASKED_SUMS, **(_ITERATED if study.iterates else {})}

    def adapter(self, trainer: Trainer, private: Path) -> Trainer:
        from fabric_fl.analyses.jobs.trainer import SumsTrainer

        return SumsTrainer(trainer, private)


class PredictingKind(StudyKind):
    """An analysis that also predicts for single records."""

    exports = FILE_EXPORT

    def outputs(self, task: TrainingTask, model: ModelBlob, terms: DataSpec, table: Table) -> dict[str, Array]:
        return dict(study_of(task).outputs(committed_numbers(model), table))

    def needs(self, task: TrainingTask) -> tuple[str, ...]:
        return study_of(task).needed

    def reads(self, task: TrainingTask) -> tuple[str, ...]:
        study = study_of(task)
        return tuple(dict.fromkeys((*study.columns_read, *study.needed)))


class TreesKind(PredictingKind):
    """Boosted trees, which are scored on held-out records like a neural network."""

    holds_out = True
    counts = 1  # The column histograms that precede the task are not rounded, but report small counts as 0.
    exports = FILE_EXPORT | XGBOOST_EXPORT


class LinkedKind(_AnalysisKind):
    """A regression whose columns come from different organisations."""

    fields: Mapping[str, str] = {
        "columns": "the columns of `data` to use; by default all",
        "reference": "by column, the level with which the others are compared",
    }
    task: Mapping[str, Any] = {**MASKED_SUMS, "crossing": {"v": 1}, "rounds": 1, "stop": None, "budget": 0}
    hooks = replace(_AnalysisKind.hooks, role=_linked_role, pieces=_linked_pieces)

    def describe(self, request: ModelRequest) -> ModelDescription:
        from fabric_fl.analyses.jobs.linked_trainer import describe_linked

        return describe_linked(request)

    def adapter(self, trainer: Trainer, private: Path) -> Trainer:
        from fabric_fl.analyses.jobs.linked_trainer import LinkedTrainer

        return LinkedTrainer(trainer, private)

    def results(self, task: TrainingTask, model: ModelBlob) -> Report:
        from fabric_fl.analyses.jobs.linked_trainer import linked_results

        return linked_results(task, model)


def kind_of_analysis(name: str, added: Any = None) -> ModelKind | None:
    """Return the kind of model of a built-in or plug-in analysis; None if the plug-in is no analysis.

    Args:
        name: The kind's name in tasks.
        added: The object that a plug-in's entry point loads; None for a built-in analysis.
    """
    if name in LINKED:
        return LinkedKind()
    study = study_class(name) if name in STUDIES else as_study(added)
    if study is None:
        return None
    kind = (TreesKind if name == "trees" else StudyKind if study.outputs is Study.outputs else PredictingKind)(study)
    if name in STUDIES:
        kind.hooks = replace(kind.hooks, is_planned=has_planned_options)
    return kind
