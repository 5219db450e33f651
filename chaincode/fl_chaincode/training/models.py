"""Queries for a task's committed models, starting with the initial model 0."""

from fl_chaincode import lookup
from fl_chaincode.governance import declarations
from fl_chaincode.records import Model
from fl_chaincode.state import Reader


def latest(state: Reader, task_id: str) -> Model:
    """Return the newest committed model, marked with the revoked declarations that went into it."""
    return read(state, task_id, lookup.head(state, task_id).j)


def read(state: Reader, task_id: str, j: int) -> Model:
    """Return a task's j-th committed model, where 0 is the initial model.

    Its field `revoked` lists the data declarations that it or an earlier model was trained on, and that were revoked.
    """
    return declarations.with_revocations(state, lookup.task(state, task_id), lookup.model(state, task_id, j))


def list_task(state: Reader, task_id: str) -> list[Model]:
    """Return all models of a task, each marked with the revoked declarations that went into it."""
    task = lookup.task(state, task_id)
    return [declarations.with_revocations(state, task, model) for model in state.scan(Model, task_id)]
