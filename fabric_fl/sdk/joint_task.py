"""A task that all organisations start with the same call: the first to arrive creates it, and the others check it."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import numpy as np

from fabric_fl._util.waivers import PLAIN_UPDATES, waived
from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs import workflow
from fabric_fl.jobs.context import OrganisationContext, Participation, RunOptions
from fabric_fl.jobs.data_identity import DataIdentity
from fabric_fl.jobs.preconditions import require_willing
from fabric_fl.jobs.waiting.phase_timer import PhaseTimer
from fabric_fl.learning import ModelDescription, Trainer
from fabric_fl.learning.datasets.sources import Sources
from fabric_fl.learning.errors import OptionError
from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.display_names import listed
from fabric_fl.models import CommittedModel
from fabric_fl.sdk.names import organisation_id
from fabric_fl.tasks.arguments import draft_of
from fabric_fl.tasks.create import checked_draft, create_task
from fabric_fl.tasks.resolve import is_same_task, task_of
from fl_chaincode.errors import FLError
from fl_chaincode.records import Task
from fl_chaincode.training.mask_groups import MIN_GROUP_SIZE

_LAG_S = 30.0


@dataclass(frozen=True)
class JointTask:
    """One organisation's call.

    Attributes:
        member: The organisation.
        id: ID of the task.
        kind: The kind of its model.
        organisations: The names of those that take part; None for those of the existing task, or else the usual ones.
        masking: Whether the task is masked.
        purpose: The purpose for which the data must be declared, if any.
        options: The options of the organisation's job.
    """

    member: OrganisationContext
    id: str
    kind: str
    organisations: Sequence[str] | None
    masking: bool
    purpose: str | None
    options: RunOptions

    def existing(self) -> Task | None:
        """Return the task if it exists; raise LedgerRefused if a task of another kind has its ID."""
        task = self.member.outage.call_with_retry(partial(self.member.ledger.find_task, self.id), self.options.stop)
        if task is not None and task.model.kind != self.kind:
            raise self.conflict(f"is a task of the kind {task.model.kind}")
        return task

    def conflict(self, difference: str) -> LedgerRefused:
        """Return the error for an existing task that is not the one of this call."""
        remedy = "All organisations make the same call. A task never changes, so another one needs another ID."
        return LedgerRefused("FL-CONFLICT", f"{self.id} exists already, and {difference}", remedy=remedy)

    def open(
        self,
        usual: Callable[[], Sequence[str]],
        describe: Callable[[Task | None, int], ModelDescription],
        **fields: Any,
    ) -> Task:
        """Create the task unless it exists, and return it if it is exactly the one that this call would create.

        Args:
            usual: Returns the MSP IDs of the organisations that take part by default.
            describe: Returns the task's model, given the existing task and the number of organisations.
            fields: Further arguments of `create_task`.
        """
        member, existing = self.member, self.existing()
        trainers = self._trainers(usual() if existing is None else existing.trainers)
        # All must attest, because an organisation's metrics reach the ledger only with its attestation.
        members = {"trainers": trainers, "validators": trainers, "q": len(trainers)}
        given = {"id": self.id, **members, "purpose": self.purpose}
        draft = draft_of(describe(existing, len(trainers)), {**given, "masking": self.masking, **fields})
        if existing is not None:
            if (existing.masking is not None) != self.masking:
                raise self.conflict("is not masked" if self.masking else "is masked")
            if existing.masking is not None and existing.masking.v is None:  # `is_same_task` accepts an old task's.
                raise self.conflict("has the first version of masking, which protects less and rounds no metrics")
            if not is_same_task(draft.spec, existing):
                raise self.conflict("has other organisations or settings than your call")
            require_willing(member, existing, self.options)
            return existing
        draft, notes = checked_draft(member.ledger, member.msp_id, draft, accept=self.options.accept)
        try:
            planned = replace(task_of(draft.spec), sponsor=member.msp_id)
        except FLError as error:
            raise LedgerRefused(error.code, error.message) from error
        require_willing(member, planned, self.options)  # The task itself reveals something, such as names of columns.
        try:
            # The usual notices for a creator are about training and pay, of which this task has neither.
            created = create_task(member.ledger, member.store, member.msp_id, draft, lambda _notice: None)
        except LedgerRefused as refusal:
            if refusal.code != "FL-CONFLICT" or not self._appears():
                raise
            return self.open(usual, describe, **fields)  # Another organisation was quicker.
        for note in notes:
            member.notify(note)
        return created

    def run(self, task: Task, trainer: Trainer, data: Any) -> CommittedModel:
        """Take part with this trainer, and return the last model.

        Raises:
            FabricFLError: The job was stopped, or the task cancelled, before it had a result (FL-TASK-ENDED).
        """
        part = Participation(self.member, trainer, DataIdentity(Sources(data), self.member.private))
        agreed = () if self.masking else (PLAIN_UPDATES,)  # The call itself says `masking=False`.
        model = workflow.run(part, task.id, replace(self.options, accept=(*waived(self.options.accept), *agreed)))
        if model.number < task.rounds:
            raise FabricFLError(
                f"{task.id} has no result, because "
                + ("your job was stopped" if self.options.is_stopped else "it has ended early"),
                code="FL-TASK-ENDED",
                remedy="Repeat the call to continue a task that is still running. Otherwise choose another ID.",
            )
        workflow.await_settlement(part, task, self.options.stop)
        return model

    def _appears(self) -> bool:
        """Wait until the organisation's peer has the task, which another peer already has; return whether it does."""
        patience = PhaseTimer(_LAG_S)
        while self.existing() is None:
            if patience.has_timed_out():
                return False
            time.sleep(0.1)
        return True

    def _trainers(self, usual: Sequence[str]) -> list[str]:
        ledger, named = self.member.ledger, self.organisations
        if isinstance(named, str):
            raise OptionError(f"`organisations` is the text {named!r}", remedy="Give a list of names.")
        trainers = sorted({*usual} if named is None else {organisation_id(ledger, name) for name in named})
        if self.masking and len(trainers) < MIN_GROUP_SIZE:
            names = listed([each.name for each in ledger.participants() if each.msp_id in trainers])
            raise OptionError(
                f"a masked task needs at least {MIN_GROUP_SIZE} organisations, and {self.id} would have only {names}",
                remedy="Wait until the others have registered, or name them as `organisations`. With `masking=False`, "
                "members can read each organisation's exact figures.",
            )
        if self.member.msp_id not in trainers:
            raise OptionError(
                f"your organisation is not among those of {self.id}",
                remedy="Name all that take part as `organisations`. If the task exists, choose another ID.",
            )
        return trainers


def of_zeros(kind: str, architecture: str, size: int) -> ModelDescription:
    """Describe a model that only carries numbers, and begins as zeros."""
    return ModelDescription(kind, architecture, "none", ModelBlob(Tensors.in_order([("sums", np.zeros(size, "f4"))])))
