"""What goes wrong with a study: what it asks for, or what a committed model holds."""

from __future__ import annotations

from fabric_fl.plugins import KindOptionError


class StudyError(KindOptionError):
    """A regression, survival analysis or set of trees cannot be what the task's `model` says."""

    code = "FL-MODEL-STUDY"
    remedy = "Correct the task's `model`; `fabric-fl task fields logistic`, for example, lists the fields of a kind."
