"""Names of the safety checks that a caller can skip with the `accept` argument, and helpers to parse it."""

from __future__ import annotations

from collections.abc import Collection

from fabric_fl.errors import FabricFLError

REVEALED_UPDATE = "revealed-update"
"""Together with other masked tasks, a task reveals a single organisation's update."""
SITE_COLUMN = "site-column"
"""A column of an analysis identifies the organisations."""
NOISY_MODEL = "noisy-model"
"""With its noise, a task's models are no better than the simplest guess."""
CHECKS = (REVEALED_UPDATE, SITE_COLUMN, NOISY_MODEL)
CLIPPED_UPDATE = "clipped-update"
"""The task's `quantisation` clips the update of a user's `fit`, or rounds it to zero. It must be waived by name."""
TASK_CONFIG = "task-config"
"""Another organisation's task has a `config`, which a client would obey. It must be waived by name."""
FORGOTTEN_TASKS = "forgotten-tasks"
"""The private folder does not know the records of an earlier task. It must be waived by name."""
HOLDOUT_SHARE = "holdout-share"
"""With noise, a share as holdout makes the published number of records depend on their values."""
READABLE_KEYS = "readable-keys"
"""Every user of the machine can read the organisation's keys."""
ADAPTED_LAYER = "adapted-layer"
"""A task's first model has a Keras `Normalization` that was adapted to records."""
SINGLE_RECORD = "single-record"
"""Beside an earlier analysis, a new one would reveal one person's values."""
PLAIN_UPDATES = "plain-updates"
"""Another organisation's task is not masked, so its members can read this organisation's updates."""
_BY_NAME = (
    CLIPPED_UPDATE,
    TASK_CONFIG,
    FORGOTTEN_TASKS,
    HOLDOUT_SHARE,
    READABLE_KEYS,
    ADAPTED_LAYER,
    SINGLE_RECORD,
    PLAIN_UPDATES,
)
"""The checks that `accept=True` does not waive."""

Accept = bool | str | Collection[str]
"""The name of a check, or several names. True stands for all of `CHECKS`."""


def waived(accept: Accept) -> frozenset[str]:
    """Return the names of the safety checks that a caller's `accept` argument skips; all of `CHECKS` for True.

    Raises:
        FabricFLError: A name is unknown.
    """
    if not (accept and isinstance(accept, Collection)):
        return frozenset(CHECKS if accept else ())
    names = [accept] if isinstance(accept, str) else list(accept)
    known = (*CHECKS, *_BY_NAME)
    if unknown := [name for name in names if name not in known]:
        raise FabricFLError(
            f"`accept` names {unknown[0]!r}, and there is no such check",
            code="FL-ARGUMENT-INVALID",
            remedy=f"Choose among {', '.join(known)}.",
        )
    return frozenset(names)


def how_to_waive(check: str) -> str:
    """Return the command-line option and the Python argument that skip one safety check, for an error message."""
    return f'`--accept-only {check}`, or in Python `accept="{check}"`'
