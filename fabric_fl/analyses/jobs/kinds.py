"""Build each analysis's entry in the registry of model types: its trainer, default task settings and exports.

An entry is a `Kind`, which a task selects by name.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from fabric_fl.analyses.computation import Study
from fabric_fl.analyses.registry import as_study, study_class
from fabric_fl.learning.registry import FILE_EXPORT, LINKED, MASKED_SUMS, STUDIES, XGBOOST_EXPORT, Kind

_STUDY = Kind(
    trainers=("fabric_fl.learning.numpy_trainer:NumpyTrainer",),  # provides the table
    adapter="fabric_fl.analyses.jobs.trainer:SumsTrainer",
    describe="fabric_fl.analyses.jobs.model_kind:describe_study",
    task=MASKED_SUMS,
    everybody=True,
    holds_out=False,
    continues=False,
    results="fabric_fl.analyses.jobs.model_kind:study_results",
    counts=2,
    review="fabric_fl.analyses.jobs.model_kind:review_design",
    options="fabric_fl.analyses.registry:new_study",
    again="fabric_fl.analyses.jobs.model_kind:describe_again",
    analysis="fabric_fl.analyses.registry:analysis_of",
    replay="fabric_fl.analyses.jobs.model_kind:replay_difference",
)
"""The fields that the `Kind` entries of all analyses share."""

_ITERATED: Mapping[str, Any] = {
    "scoring": {"rule": "standing"},  # so that the metric `step` is published
    "stop": {"metric": "step", "direction": "min", "target": 10, "patience": None, "min_delta": 0},
}
"""The task fields of an iterative analysis, which ends at a step of a hundred-thousandth of a standard error."""

_EXTRA_FIELDS: Mapping[str, Mapping[str, Any]] = {
    "trees": {
        "holds_out": True,
        "counts": 1,
        "exports": FILE_EXPORT | XGBOOST_EXPORT,
    }
}
"""Further `Kind` fields that do not follow from an analysis's class, by kind."""

_LINKED = replace(
    _STUDY,
    adapter="fabric_fl.analyses.jobs.linked_trainer:LinkedTrainer",
    describe="fabric_fl.analyses.jobs.linked_trainer:describe_linked",
    fields={
        "columns": "the columns of `data` to use; by default all",
        "reference": "by column, the level with which the others are compared",
    },
    task={
        **_STUDY.task,
        "crossing": {"v": 1},
        "rounds": 1,
        "stop": None,
        "budget": 0,
    },
    results="fabric_fl.analyses.jobs.linked_trainer:linked_results",
    role="fabric_fl.analyses.jobs.linked_role:LinkedRole",
    pieces="fabric_fl.analyses.linked.tasks:pieces_of",
    replay="",
)


def kind_of_analysis(name: str, added: Any = None) -> Kind | None:
    """Return the model-kind registry entry of a built-in or plug-in analysis; None if the plug-in is no analysis.

    Args:
        name: The kind's name in tasks.
        added: The object that a plug-in's entry point loads; None for a built-in analysis.
    """
    if name in LINKED:
        return _LINKED
    if name in STUDIES:
        is_planned = "fabric_fl.analyses.jobs.model_kind:has_planned_options"
        return replace(_kind_from_study_class(study_class(name)), is_planned=is_planned, **_EXTRA_FIELDS.get(name, {}))
    study = as_study(added)
    return None if study is None else _kind_from_study_class(study)


def _kind_from_study_class(study: type[Study]) -> Kind:
    """Build the model-kind registry entry for a `Study` class, from its options and whether it can predict."""
    known = replace(_STUDY, fields=study.options, task={**_STUDY.task, **(_ITERATED if study.iterates else {})})
    if study.outputs is Study.outputs:  # It makes no predictions for single records.
        return known
    return replace(
        known,
        exports=FILE_EXPORT,
        outputs="fabric_fl.analyses.jobs.model_kind:study_outputs",
        needs="fabric_fl.analyses.jobs.model_kind:study_needs",
        reads="fabric_fl.analyses.jobs.model_kind:study_reads",
    )
