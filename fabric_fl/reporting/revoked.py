"""Find out whether a model was trained on data whose owner has since revoked their use, to warn the model's users.

An organisation registers its data on the ledger in a declaration, which it can revoke. The contract marks only the
models of the task that used the data. This module also follows tasks that started from such a model.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import Sentence, called
from fl_chaincode.records import Declaration, Model


@dataclass(frozen=True)
class RevokedData:
    """A data set whose owner revoked its use after a task's models had been trained on it.

    Attributes:
        participant: MSP ID of the organisation that owns the data.
        number: Number of the declaration with which it registered the data on the ledger for `purpose`.
        task: ID of the task that used the data.
        first: Number of the first model that was trained on the data.
        last: Number of the last such model.
    """

    participant: str
    purpose: str
    number: int
    task: str
    first: int
    last: int

    @property
    def models(self) -> str:
        """Return a phrase for the models trained on the revoked data, such as "models 1 to 5 of heart"."""
        which = f"model {self.first}" if self.first == self.last else f"models {self.first} to {self.last}"
        return f"{which} of {self.task}"

    @property
    def notice(self) -> str:
        """The warning that a model was trained on revoked data, as the text that follows the organisation's name.

        It begins " has revoked data from which this model has learnt", and names the data and the models concerned.
        """
        data = f"declaration {self.number} for {self.purpose}, in {self.models}"
        return f" has revoked data from which this model has learnt ({data})."

    @property
    def sentence(self) -> Sentence:
        """The full warning that names the organisation which has revoked data that the model was trained on."""
        return called(self.participant) + self.notice


def revoked_data(ledger: FLLedger, task: str, j: int | None = None) -> tuple[RevokedData, ...]:
    """Return the revoked data that went into a model, or into one that it was trained from.

    Args:
        ledger: The ledger, or a local copy of it.
        task: The model's task.
        j: The model's number; the newest one unless given.
    """
    ledger = ledger.tolerant()
    if not any(declaration.revoked for declaration in ledger.records(Declaration, hint='"revoked":true')):
        return ()  # The usual case, which needs no search for earlier models.
    return tuple(_revoked_in_lineage(ledger, task, j, set()))


def revoked_in(model: Model) -> Iterator[RevokedData]:
    """Yield the revoked data with which the contract has marked a model: those that its own task has used."""
    reached: dict[tuple[str, str, int], list[int]] = {}
    for mark in model.revoked:
        reached.setdefault((mark["participant"], mark["purpose"], mark["number"]), []).append(mark["j"])
    for (participant, purpose, number), models in reached.items():
        yield RevokedData(participant, purpose, number, model.task, min(models), max(models))


def _revoked_in_lineage(ledger: FLLedger, task: str, j: int | None, seen: set[str]) -> Iterator[RevokedData]:
    """Yield the revoked data declarations under which model `j` of a task was trained; the newest model if `j` is None.

    If the task started from another task's model, that model's revoked data are yielded too, recursively.
    """
    seen.add(task)
    yield from revoked_in(ledger.latest_model(task) if j is None else ledger.model(task, j))
    for origin in ledger.models_with_digest(ledger.task(task).model.initial):
        if origin.j and origin.task not in seen:  # Model 0 is an initial model, not a trained one.
            yield from _revoked_in_lineage(ledger, origin.task, origin.j, seen)
