"""What all jobs of one organisation share: its ledger, stores, private folder and trainer."""

from __future__ import annotations

import contextlib
import logging
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal, cast

from fabric_fl.aggregation import AggregationWorker
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.jobs.context import JobContext, Observer
from fabric_fl.jobs.dismissal import Dismissal
from fabric_fl.jobs.journal import Journal
from fabric_fl.jobs.privacy_budget import Spending
from fabric_fl.jobs.retry import LedgerOutage
from fabric_fl.jobs.wait_notices import Listener
from fabric_fl.learning import Trainer
from fabric_fl.learning.personalisation import OwnLayers, with_own_layers
from fabric_fl.learning.registry import require_kind, trainer_in
from fabric_fl.learning.trainer import optional_member
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.models import CommittedModel
from fabric_fl.reporting.withdrawal_text import who_left
from fabric_fl.tabular.holdout_registry import FirstSchemas
from fabric_fl.tabular.local_table import OwnRules, OwnTable
from fabric_fl.tasks.taskgroup import name_of
from fl_chaincode.records import WITHDRAWN, Task
from hlf.gateway import GatewayError

logger = logging.getLogger(__name__)

Follow = Callable[[], contextlib.AbstractContextManager[FLLedger]]


@dataclass(frozen=True)
class RunOptions:
    """What the caller of `Participant.run` has chosen; the arguments are explained there."""

    stop: threading.Event | None = None
    accept: bool = False
    without_noise: bool = False
    progress: bool | None = None
    approval: str | None = None

    @property
    def is_stopped(self) -> bool:
        return self.stop is not None and self.stop.is_set()


@dataclass
class OrganisationContext:
    """One organisation as its jobs use it. `Participant` explains the fields that it has as arguments.

    Attributes:
        require_no_refusal: Raises an error if an approver has declined the question of this name.
        approval_of: Returns the digest of the approval with which it joins a task, given the one that the caller has
            passed. It raises an error if one is required and missing.
        create_if_counted: Creates a task that this program has asked for, once its initial counts are there.
        follow: Lends a ledger that reads a task's status from the organisation's copy; None without a copy.
        has_left: Whether the last job ended because the organisation left the network, or was dismissed.
    """

    msp_id: str
    ledger: FLLedger
    private: Path
    store: BlobStore
    others: Mapping[str, BlobStore]
    reader: BlobReader
    trainer: Trainer
    worker: AggregationWorker
    on_step: Observer
    on_wait: Listener
    masked_only: bool
    keep: Literal["all", "horizon"]
    is_dismissed: Callable[[], bool]
    rules: OwnRules | None
    spending: Spending
    require_no_refusal: Callable[[str], None]
    approval_of: Callable[[Task, str | None], str | None]
    create_if_counted: Callable[[str], object]
    follow: Follow | None = None
    has_left: bool = False

    def __post_init__(self) -> None:
        self.outage = LedgerOutage(self.ledger, self.on_wait)
        self._sharers: list[str] = []
        self.use(self.trainer)

    @property
    def table(self) -> OwnTable | None:
        """The organisation's own table; None if its trainer has none."""
        table = optional_member(self.trainer, "table")
        return table if isinstance(table, OwnTable) else None

    def use(self, trainer: Trainer) -> None:
        """Train with this trainer from now on, under the organisation's rules."""
        self.trainer = trainer
        keep_in = optional_member(trainer, "keep_in")
        if keep_in is not None:
            keep_in(self.private / ".training")  # no task has such an id
        if self.table is not None:
            self.table.rules = self.rules or self.table.rules
            self.table.first = FirstSchemas(self.private)

    def trainer_in(self, task: Task) -> Trainer:
        """Return the trainer that a task's kind of model needs, with the organisation's data."""
        require_kind(task.model.kind, task.model.architecture)
        return trainer_in(task.model.kind, self.trainer, self.private)

    def participation(self, task: str, accept: bool = False) -> JobContext:
        """Return what the roles of a job need for one task."""
        record = self.ledger.task(task)
        trainer = self.trainer_in(record)
        if record.own is not None:
            trainer = cast("Trainer", OwnLayers(trainer, record, self.private))

        def observe(step: str, of: str, number: int) -> None:
            self.on_step(step, of, number)
            self.require_no_refusal(name_of(record))  # an update that was trained meanwhile is not sent

        return JobContext(
            msp_id=self.msp_id,
            task=record,
            ledger=self.ledger,
            journal=Journal(self.private, task),
            store=self.store,
            reader=self.reader,
            trainer=trainer,
            observer=observe,
            accept=accept,
            spending=self.spending if record.privacy is not None and self.msp_id in record.trainers else None,
            private=self.private,
            tell=self.on_wait,
        )

    def model(self, task: str, number: int | None = None) -> CommittedModel:
        """Fetch a task's committed model by its number; the newest by default."""
        number = self.ledger.latest_model(task).j if number is None else number
        part = self.participation(task)
        return CommittedModel(part.task, number, part.models.record(number).digest, part.models.read(number))

    def with_own_layers(self, model: CommittedModel) -> CommittedModel:
        """Return a model with this organisation's own layers, if its task has any."""
        return replace(model, weights=with_own_layers(model.task, model.weights, self.private))

    def shares_store(self) -> bool:
        """Return whether another organisation's blobs are in this one's store, too; then nothing may be deleted."""
        owners = [other for other, store in self.others.items() if other != self.msp_id and store.is_same(self.store)]
        if owners and owners != self._sharers:
            self._sharers = owners
            logger.warning("%s is the store of %s as well: nothing is deleted there", self.store, ", ".join(owners))
        return bool(owners)

    def dismissal(self) -> Dismissal:
        """Return a watch for the moment at which this organisation leaves or is dismissed."""
        return Dismissal(self._has_left_on_ledger, self.is_dismissed)

    def leave(self, task: Task, how: str = "") -> None:
        """Note and report that this organisation no longer has a part in a task."""
        self.has_left = True
        why = f"the channel has dismissed {self.msp_id}"
        with contextlib.suppress(GatewayError, LedgerRefused):
            if self.ledger.participant(self.msp_id).status == WITHDRAWN:
                why = f"{self.msp_id} has withdrawn"
        self.on_wait(f"{why}: its part in {name_of(task)} has ended{how}")

    def _has_left_on_ledger(self) -> bool:
        with contextlib.suppress(GatewayError, LedgerRefused):
            return self.msp_id in who_left(self.ledger)
        return False
