"""All kinds of studies by the names that tasks have for them. A new one is its class and a line in `STUDIES`.

The options of a task say with `v` which class computes it. Without `v` it is one of those in `_FIRST`, so that older
tasks are read, gone on with and audited as ever. Other packages add studies by the entry point `fabric_fl.kinds`.
Importing this loads no study: text such as ``module:name`` is imported when it is needed.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from importlib import import_module
from typing import TYPE_CHECKING, Any

from fabric_fl.analyses.added import PACKAGE, added_kind, require_package
from fabric_fl.analyses.errors import StudyError

if TYPE_CHECKING:
    from fabric_fl.analyses.study import Study
    from fabric_fl.data.terms import Terms

STUDIES: Mapping[str, str] = {
    "linear": "fabric_fl.analyses.families:Linear",
    "logistic": "fabric_fl.analyses.families:Logistic",
    "poisson": "fabric_fl.analyses.families:Poisson",
    "cox": "fabric_fl.analyses.families:Cox",
    "survival": "fabric_fl.analyses.curves:Curves",
    "summary": "fabric_fl.analyses.describe:Description",
    "trees": "fabric_fl.analyses.trees:Trees",
}

OTHERS = frozenset({"keras", "numpy-mlp", "torch", "counts", "worth", "crossed-linear", "crossed-logistic"})
"""Kinds of models that fabric-fl knows and that are no studies: no package adds them."""

_FIRST: Mapping[str, str] = {
    **dict.fromkeys(("linear", "logistic", "poisson", "cox"), "fabric_fl.analyses.first.regression:Regression"),
    "survival": "fabric_fl.analyses.first.survival:Survival",
    "summary": "fabric_fl.analyses.first.summary:Summary",
}


_BY_GROUP: Mapping[str, str] = {"summary": "fabric_fl.analyses.groups:Groups"}
"""What computes a kind whose option `by` names groups, where that is another class."""


_LIFE_TABLE = "fabric_fl.analyses.lifetable:LifeTable"
"""What computes new curves for which nobody says how long a step is."""
_LIFE_TABLES = 3
"""The version in their options."""


def _class_of(kind: str, fields: Mapping[str, Any], *, first: bool) -> type[Study]:
    """Return the class that computes a study with these options."""
    if kind == "survival" and fields.get("v") == _LIFE_TABLES:
        return _imported(_LIFE_TABLE)
    if fields.get("by") is None or kind not in _BY_GROUP:
        return study_class(kind, first=first)
    return _imported(_BY_GROUP[kind])


def _imported(name: str) -> type[Study]:
    module, _, name = name.partition(":")
    study: type[Study] = getattr(import_module(module), name)
    return study


def study_class(kind: str, *, first: bool = False) -> type[Study]:
    """Return the class of one of `STUDIES`; the one that computes its first tasks where there is another."""
    return _imported((first and _FIRST.get(kind)) or STUDIES[kind])


def as_study(made: Any) -> type[Study] | None:
    """Return what a package adds for a kind if it is a study."""
    from fabric_fl.analyses.study import Study

    return made if isinstance(made, type) and issubclass(made, Study) else None


def is_study(kind: str, architecture: str) -> bool:
    """Return whether a task's record describes a study.

    Raises:
        AddedKindError: Another package knows it, which is not installed here.
    """
    if kind in STUDIES or kind in OTHERS:
        return kind in STUDIES
    added = require_package(kind, architecture)
    return added is not None and as_study(added.made) is not None


def new_study(kind: str, fields: Mapping[str, Any], terms: Terms) -> Study:
    """Return the study that a new task is, by what people say of it.

    Raises:
        StudyError: It does not fit the schema.
    """
    if kind not in STUDIES:
        return _added(kind, fields, terms)
    if kind == "survival" and fields.get("step") is None and fields.get("v") is None:
        fields = {**fields, "v": _LIFE_TABLES}
    return _class_of(kind, fields, first=kind == "survival" and fields.get("by") is None)(kind, fields, terms)


def read_study(kind: str, architecture: str, terms: Terms) -> Study:
    """Return the study that a task's record describes.

    Raises:
        StudyError: There is no such study, or it does not fit the schema.
        AddedKindError: Another package knows it, which is not installed here.
    """
    try:
        fields: dict[str, Any] = json.loads(architecture)
        if kind in STUDIES:
            return _class_of(kind, fields, first=fields.get("v") is None)(kind, fields, terms)
        require_package(kind, architecture)
        return _added(kind, {name: value for name, value in fields.items() if name != PACKAGE}, terms)
    except (AttributeError, KeyError, TypeError, ValueError, RecursionError) as error:
        raise StudyError(f"the task's model describes no study: {error}") from error


def _added(kind: str, fields: Mapping[str, Any], terms: Terms) -> Study:
    """Return a study that another package knows; its options name the package."""
    added = added_kind(kind)
    made = None if added is None else as_study(added.made)
    if added is None or made is None:
        raise StudyError(f"there is no study of the kind {kind}")
    study = made(kind, fields, terms)
    study.fields[PACKAGE] = added.package
    return study
