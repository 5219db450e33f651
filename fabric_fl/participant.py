"""An organisation's training job: connect, take part in a task until it ends, use the committed model.

Example::

    with fabric_fl.connect(".network/org1") as me:
        result = me.train("task-1", (x, y), holdout=0.2)
    print(result.scores)
"""

from __future__ import annotations

import contextlib
import logging
import math
import os
import shlex
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping
from copy import deepcopy
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, Self, cast

from fabric_fl import notebook
from fabric_fl.aggregation import AggregationWorker
from fabric_fl.blobs import BlobReader, BlobStore, BlobUnavailableError, StoreWaitError
from fabric_fl.countingtask import KIND as COUNTS
from fabric_fl.countingtask import counting_of, in_threes, name_of, newest_record
from fabric_fl.data import Terms
from fabric_fl.desk.approvals import Approvals
from fabric_fl.desk.folder import Desk
from fabric_fl.errors import FabricFLError
from fabric_fl.explain.best import number_to_use
from fabric_fl.explain.leaving import who_left
from fabric_fl.explain.stopping import stopped_unmeasured
from fabric_fl.jobs.announcer import Announcer, Listener, awaits_creation, with_names
from fabric_fl.jobs.copies import forget_ended_copies
from fabric_fl.jobs.counting import require_counted
from fabric_fl.jobs.dismissal import Dismissal
from fabric_fl.jobs.horizon import Horizon
from fabric_fl.jobs.job import only_job
from fabric_fl.jobs.journal import Journal, JournalError, make_folder
from fabric_fl.jobs.masking import forget_ended_keys
from fabric_fl.jobs.newcomers import Newcomers
from fabric_fl.jobs.outage import LedgerOutage, Outage
from fabric_fl.jobs.participation import Observer, Participation
from fabric_fl.jobs.plan import require_plan
from fabric_fl.jobs.publication import ModelPublisher
from fabric_fl.jobs.settler import SettlerRole
from fabric_fl.jobs.spending import Spending, SpentFile
from fabric_fl.jobs.stores import NamedStores, own_store
from fabric_fl.jobs.trainer import TrainerRole
from fabric_fl.jobs.validator import ValidatorRole
from fabric_fl.learning import DataError, LearningError, NoData, Trainer, TrainingTask
from fabric_fl.learning.alone import best_alone
from fabric_fl.learning.choosing import trainer_for_task
from fabric_fl.learning.comparison import Comparison, compared
from fabric_fl.learning.firstschemas import FirstSchemas
from fabric_fl.learning.holding import Holding
from fabric_fl.learning.judged import Judged
from fabric_fl.learning.kinds import kind_of, part_of, require_kind, trainer_in
from fabric_fl.learning.ownlayers import OwnLayers, with_own_layers
from fabric_fl.learning.policy import decide
from fabric_fl.learning.prediction import like_input, predict, predict_arrays, predict_table, takes_arrays
from fabric_fl.learning.tables import OwnRules, OwnTable
from fabric_fl.learning.torch.ranks import rank
from fabric_fl.learning.torch.recipe import KIND as TORCH
from fabric_fl.learning.trainer import offered
from fabric_fl.learning.worth import judged_number, prepare, worth_results
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.creators import signed_call
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.ledger.wallet import Wallet
from fabric_fl.models import CommittedModel
from fabric_fl.notebook import TaskBar, in_cell
from fabric_fl.questions.counting import require_not_ended
from fabric_fl.questions.curves import curves_task
from fabric_fl.questions.judging import judging_task, left_out
from fabric_fl.questions.resolving import msp_id_of
from fabric_fl.questions.taskfile import TaskFileError
from fabric_fl.sdk.creation import Creator
from fabric_fl.sdk.errors import UnknownNameError
from fabric_fl.sdk.modules import module_builder
from fabric_fl.sdk.result import Result
from fabric_fl.worthtask import KIND as WORTH
from fl_chaincode.records import CANCELLED, OPEN, RUNNING, SUSPENDED, WITHDRAWN, Offer, Order, Task, Transfer
from hlf.gateway import GatewayError
from hlf.gateway import connect as connect_gateway
from hlf.gateway.membership import is_dismissed
from hlf.gateway.peer import ask
from hlf.gateway.roots import ChannelRoots
from hlf.profile import ConnectionProfile, ProfileError

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes

__all__ = ["CommittedModel", "NotNamedError", "Participant", "connect"]

logger = logging.getLogger(__name__)

_POLL_S = 1.0  # events wake the loop; it looks by itself this often, for patience and for lost streams
_SOON_S = 0.5  # after a step of its own, whose event wakes it too, unless the step was found done already
_SUBMIT, _REVEAL = "updates:Submit", "updates:Reveal"
_REFUSALS = 5  # the same refusal so often in a row is not a race that reading again resolves


class NotNamedError(FabricFLError):
    """A task that this organisation has no part in."""

    code = "FL-TASK-NOT-NAMED"
    remedy = "Ask the task's sponsor, or take its models alone: `fabric-fl models fetch TASK --out FILE`."


def connect(profile: str | Path | None = None, **options: Any) -> Participant:
    """Connect as one organisation.

    Args:
        profile: The organisation's folder, as `fabric-fl network up` writes it; FABRIC_FL_PROFILE by default.
        options: As `Participant.connect` takes them.

    Raises:
        ProfileError: No folder is named, or a file in it is missing or malformed.
    """
    folder = profile or os.environ.get("FABRIC_FL_PROFILE")
    if not folder:
        raise ProfileError(
            "no organisation's folder is named",
            remedy='Pass one, as in connect(".network/org1"), or set FABRIC_FL_PROFILE.',
        )
    return Participant.connect(folder, **options)


class Participant:
    """One organisation that takes part: trains when it is selected, validates when the task names it.

    Everything that matters is on the ledger or in the private folder, so the process may be killed at any moment and
    started again.

    Args:
        msp_id: the organisation's MSP id.
        ledger: the contract.
        private: the private folder, which holds the journals.
        store: the organisation's own blob store, which the others read.
        others: the other organisations' stores, by MSP id.
        trainer: trains and evaluates on the organisation's data in `run`; `train` makes one.
        on_step: called after each durable step as (step, task, round).
        on_wait: called with a sentence that says for whom a task waits, at once and whenever that changes; it is logged
            where nobody listens.
        worker: sums updates in a process of its own; one is started, and ended by `close`, when none is lent.
        masked_only: refuse to train where validators would read this organisation's updates.
        keep: "horizon" deletes from `store` and `private` what is past a task's horizon; "all" deletes nothing. A store
            in which another organisation's blobs lie as well always keeps all.
        is_dismissed: returns whether the other organisations no longer know this one.
        rules: what the organisation asks of studies before it joins them.
        spent: where the organisation keeps what it has spent of its privacy budgets; without it only the ledger knows.

    Attributes:
        profile: the organisation's folder; None if `connect` did not make this object.
        has_left: whether `run` has ended because this organisation left the network, or was dismissed.
    """

    def __init__(
        self,
        msp_id: str,
        ledger: FLLedger,
        *,
        private: Path,
        store: BlobStore,
        others: Mapping[str, BlobStore],
        trainer: Trainer | None = None,
        on_step: Observer | None = None,
        on_wait: Listener | None = None,
        worker: AggregationWorker | None = None,
        masked_only: bool = False,
        keep: Literal["all", "horizon"] = "all",
        is_dismissed: Callable[[], bool] = lambda: False,
        rules: OwnRules | None = None,
        spent: SpentFile | None = None,
    ) -> None:
        self.msp_id = msp_id
        self.ledger = ledger
        self._private = private
        self._store = store
        self._others = others
        self._reader = BlobReader(store, others, msp_id)
        self.profile: Path | None = None
        self._rules = rules
        self._made = contextlib.ExitStack()  # closes the trainer that `train` has made
        self._use(NoData() if trainer is None else trainer)
        self._on_step: Observer = on_step or (lambda _step, _task, _round: None)
        self._on_wait: Listener = on_wait or logger.warning
        self._resources = contextlib.ExitStack()
        self._masked_only = masked_only
        self._keep = keep
        self._is_dismissed = is_dismissed
        self._ledger_outage = LedgerOutage(ledger, self._on_wait)
        self.has_left = False
        self._sharers: list[str] = []
        self.spending = Spending(msp_id, ledger, spent, self._on_wait)
        self._worker = worker or self._resources.enter_context(AggregationWorker())
        self._resources.push(self._made)
        self.creator = Creator(msp_id, ledger, store, self._reader, self._on_wait)
        self._wallet = Wallet(ledger, msp_id)

    @classmethod
    def connect(
        cls,
        organisation: str | Path,
        *,
        trainer: Trainer | None = None,
        on_step: Observer | None = None,
        masked_only: bool = False,
        on_wait: Listener | None = None,
    ) -> Self:
        """Connect with an organisation's folder, as ``make network-up`` or an operator wrote it.

        Args:
            organisation: the folder with ``connection.json``, ``msp`` and ``participant.json``.
            trainer: trains and evaluates on the organisation's data in `run`; `train` makes one.
            on_step: called after each durable step as (step, task, round).
            masked_only: refuse to train where validators would read this organisation's updates; ``participant.json``
                may say it for good.
            on_wait: called with a sentence that says for whom a task waits.

        Raises:
            FabricFLError: a file is missing or malformed; the message names it.
        """
        profile = ConnectionProfile.load(organisation)
        settings = profile.participant
        with contextlib.ExitStack() as resources:
            gateway = resources.enter_context(connect_gateway(profile))
            roots = ChannelRoots(profile, settings.channel)
            me = cls(
                settings.msp_id,
                FLLedger.on(
                    gateway.network(settings.channel),
                    settings.chaincode,
                    signed=lambda transaction: signed_call(
                        partial(ask, profile.peer, profile.identity, settings.channel, "qscc"),
                        settings.channel,
                        transaction,
                        roots.require,
                    ),
                ),
                private=settings.private,
                store=own_store(settings),
                others=NamedStores(settings),
                trainer=trainer,
                on_step=on_step,
                masked_only=masked_only or settings.masked_only,
                keep="horizon" if settings.keep == "horizon" else "all",
                on_wait=on_wait,
                is_dismissed=partial(is_dismissed, profile, settings.channel),
                rules=OwnRules(settings.least, settings.alone, settings.copies),
                spent=SpentFile.of(profile),
            )
            me.profile = profile.folder
            me._resources.push(resources.pop_all())
        return me

    def register(self, name: str, description: str = "") -> None:
        """Record this organisation on the ledger; repeating it changes nothing."""
        self.ledger.register(name, description)

    def create_task(self, id: str, model: Any = None, *, accept: bool = False, **fields: Any) -> Task:  # noqa: A002
        """Create a task, and lock its reward budget. Repeating the call changes nothing.

        The task is masked only if `masking` is given. By default all registered organisations train.

        Args:
            id: The task's name: small letters, digits and hyphens.
            model: A Keras model, a function that returns one, or a `model_fn` of TensorFlow Federated; a
                `torch.nn.Module`, with `input`, the shape of one example; the result of `describe_mlp`; or the `model`
                field of a task file, such as `{"kind": "logistic"}`.
            accept: Create it although, together with other tasks, it reveals a single organisation's update.
            fields: Those of a task file, with the same checks; see docs/tasks.md. Also `loss`, `client_optimizer` and
                `server_optimizer`, as names or objects. A compiled model or a `model_fn` brings its own.

        Returns:
            The task. If `data` names a schema whose records must be counted first, the task that counts them: this
            object's `train` then creates the task itself.

        Raises:
            TaskFileError: A field is unknown or wrong.
            ModelError: A task cannot express the model, its loss or an optimizer.
            LedgerRefused: Tokens are missing, or the contract rejects the task.
        """
        return self.creator.create(id, model, fields, accept=accept)

    def train(
        self,
        task: str,
        data: Any = None,
        *,
        holdout: Any = None,
        stop: threading.Event | None = None,
        accept: bool = False,
        without_noise: bool = False,
        progress: bool | None = None,
        approval: str | None = None,
        **options: Any,
    ) -> Result:
        """Take part in a task until it has ended, with the trainer that its kind of model needs.

        `evaluate` and `compare` then use the same data. After any interruption, the same call continues.

        Args:
            task: ID of the task.
            data: A pair (features, labels) of arrays, a `tf.data.Dataset`, TFF's `ClientData`, a PyTorch data set, or
                for a task with a schema a table. Without data, the trainer that was given to `connect` is used; without
                either, the organisation only validates.
            holdout: Data that are never trained on, or a share of `data` such as 0.2. The organisation scores the
                others' updates on them, and scores nobody without.
            stop: See `run`.
            accept: See `run`.
            without_noise: See `run`.
            progress: See `run`.
            approval: See `run`.
            options: For the trainer, such as `class_weight`, `reading`, or a PyTorch `model`.

        Raises:
            FabricFLError: As `run`; or the data do not fit the task.
        """
        record = self._ledger_outage.outlast(partial(newest_record, self.ledger, task), stop)
        has_trainer = data is None and holdout is None and not options
        if record.id != task and rank():  # Rank 0 counts the records.
            self.await_task(task, record, stop)
            record = self.ledger.task(task)
        if record.id != task:  # The kind of model is not known until the records are counted.
            if not has_trainer:
                reading = {name: value for name, value in options.items() if name == "reading"}
                self._use_new(record, data, holdout, reading)
            shown = in_cell() if progress is None else progress
            if self._counted_first(task, stop, accept, shown, approval) is not None:
                return self.result(record.id)
            table, record = self.table, self.ledger.task(task)
            if not has_trainer:
                self._use_new(record, data, holdout, options, table)
        elif not has_trainer:
            self._use_new(record, data, holdout, options)
        model = self.run(
            task, stop=stop, accept=accept, without_noise=without_noise, progress=progress, approval=approval
        )
        has_ended = not self.has_left and not (stop is not None and stop.is_set())
        if has_ended and not rank() and (benefit := self.worth(task)):
            self._on_wait(benefit)
        return self._result(model)

    def result(self, task: str) -> Result:
        """Return a task's last committed model, scores and history, without taking part.

        `results`, with an s, returns the table of an analysis.

        Raises:
            LedgerRefused: There is no such task.
        """
        return self._result(self.latest(task))

    def balance(self, organisation: str | None = None) -> int:
        """Return the tokens of this organisation, or of another one by its name or MSP ID."""
        return self.ledger.balance(self.msp_id if organisation is None else self._msp_id_of(organisation))

    def transfer(self, to: str, tokens: int, *, request_id: str | None = None) -> Transfer:
        """Pay tokens to an organisation, by its name or MSP ID. With the same `request_id`, a repetition pays once."""
        return self._wallet.transfer(self._msp_id_of(to), tokens, request_id)

    def order(
        self, provider: str, service: str, quantity: int, *, job: str | None = None, request_id: str | None = None
    ) -> Order:
        """Order units of a provider's service at its listed price, and lock the tokens; see docs/market.md.

        Args:
            provider: Its name or MSP ID.
            service: A name from its price list.
            quantity: Units of the service.
            job: What the order is for, in a line; the service by default.
            request_id: Names the order, so that a repetition orders once.
        """
        return self._wallet.order(self._msp_id_of(provider), service, quantity, job or service, request_id)

    def offer(
        self, tokens: int, price: int, currency: str = "EUR", *, terms: str = "", request_id: str | None = None
    ) -> Offer:
        """Offer tokens for money, and lock them; see docs/market.md.

        Args:
            tokens: How many are for sale.
            price: For all of them, in the currency's smallest unit: 1000 is ten euros.
            currency: Three letters of ISO 4217.
            terms: How the money is to be paid, in a line.
            request_id: Names the offer, so that a repetition offers once.
        """
        return self._wallet.offer(tokens, price, currency, terms, request_id)

    def run(
        self,
        task: str,
        *,
        stop: threading.Event | None = None,
        accept: bool = False,
        without_noise: bool = False,
        progress: bool | None = None,
        approval: str | None = None,
    ) -> CommittedModel:
        """Take part until the task has ended and, for a validator, every round is settled.

        If the task needs initial counts, they come first. During an outage of the ledger the job waits.

        Args:
            task: the task's id.
            stop: ends the loop after the step that runs, when set.
            accept: join a masked task although its sums, together with those of other tasks, show somebody's update; as
                its sponsor, a task with noise although its rehearsal was in vain.
            without_noise: train without noise although the organisation has privacy budgets, which do not bound that.
            progress: show a bar with the task's models; by default in a notebook's cell.
            approval: the digest of what somebody of this organisation has approved; it stands in the record of joining.

        Returns:
            The newest committed model. After a task that was cancelled before its first one, that is the initial model,
            and `on_wait` is told. So it is when this organisation has left meanwhile, or was dismissed; then the
            newest model that it could read.

        Raises:
            LedgerRefused: the task does not exist, this organisation is not registered, or another refusal that
                reading again does not resolve.
            ShownError: the sums of this task and of others would show somebody's update, and `accept` does not say that
                this is meant; asked once, before joining.
            JobRunningError: another process takes part in the task from the same private folder.
            ApprovalMissing: an approver of this organisation has declined the task, or withdrawn an approval.
            NotNamedError: the task names this organisation neither as trainer nor as validator.
            FabricFLError: the data does not fit, training diverged, the store is full: nothing is lost; mend it and
                run again.
        """
        self.has_left = False
        with self._together(task) as sends_transactions:
            if sends_transactions:
                return self._run_as_only_job(task, stop, accept, without_noise, progress, approval)
        return self.latest(task)

    def _together(self, task: str) -> contextlib.AbstractContextManager[bool]:
        together = offered(self._trainer, "together")
        if together is None:
            return contextlib.nullcontext(True)
        return cast("contextlib.AbstractContextManager[bool]", together(f"{self.msp_id}/{task}"))

    def _run_as_only_job(
        self,
        task: str,
        stop: threading.Event | None,
        accept: bool,
        without_noise: bool,
        progress: bool | None,
        approval: str | None,
    ) -> CommittedModel:
        with only_job(self._private, task):
            shown = in_cell() if progress is None else progress
            try:
                take_part = partial(self._run, task, stop, accept, without_noise, progress=shown, approval=approval)
                model = self._ledger_outage.outlast(take_part, stop)
                self._draw_curves(model.task, stop, accept, without_noise, approval)
            except KeyboardInterrupt as stopped:
                stopped.add_note(
                    f"Nothing is lost: start the same program again, and it goes on where {task} was left."
                )
                raise stopped.with_traceback(None) from None  # the interrupted call would not help anybody
            return model

    def _draw_curves(
        self, task: Task, stop: threading.Event | None, accept: bool, without_noise: bool, approval: str | None
    ) -> None:
        """Draw the curves that the plan of a task has beside its answer, if the others do so, too."""
        if self.msp_id not in (*task.trainers, *task.validators) or (stop is not None and stop.is_set()):
            return
        try:
            drawing = self._ledger_outage.outlast(partial(curves_task, self.ledger, self._store, task), stop)
            if drawing is not None:
                patience = _Patience(self.ledger, drawing, stop)
                self.run(drawing.id, stop=patience, accept=accept, without_noise=without_noise, approval=approval)
        except FabricFLError as error:  # the answer itself is there
            self._on_wait(f"No curves are drawn here beside the answer of {task.id}: {error.message}")

    def _run(
        self,
        task: str,
        stop: threading.Event | None,
        accept: bool,
        without_noise: bool,
        *,
        progress: bool,
        approval: str | None,
    ) -> CommittedModel:
        forget_ended_keys(self.ledger, self._private)
        forget_ended_copies(self.ledger, self._private)
        counted = self._counted_first(task, stop, accept, progress, approval)
        if counted is not None:
            return self.latest(counted)
        part = self._participation(task, accept, approval)
        self._require_part(part.task)
        if not without_noise:
            self._require_noise(part.task)
        if part.spending is not None:
            part.spending.recall()
        if self.msp_id in part.task.trainers:
            require_plan(self.ledger, part.task)
            require_counted(self.ledger, part.task)
            self._require_fitting(part.task)
        suspension = _Suspension(self.ledger, self.msp_id)
        settler = SettlerRole(part)
        publisher = ModelPublisher(part)
        validator = ValidatorRole(part, self._worker, settler.openings, publisher)
        trainer = TrainerRole(part, publisher)
        announcer = Announcer(self.ledger, self.msp_id, self._on_wait)
        horizon = Horizon(part, publisher) if self._keep == "horizon" else None
        refusals = _Refusals()
        outage = Outage(part.task.patience_s, self._on_wait)
        dismissal = Dismissal(self._left_on_ledger, self._is_dismissed)
        seen: TaskStatus | None = None
        newcomers = Newcomers(lambda text: self._on_wait(with_names(text, self.ledger)))
        with _Wakeups(self.ledger, task) as wakeups, TaskBar(shown=progress) as bar:
            while stop is None or not stop.is_set():
                self._require_no_refusal(name_of(part.task))
                told = None if seen is None else wakeups.tell(seen, self.msp_id)
                if told is None:
                    wakeups.forget()
                awaited: Mapping[str, int] = {}
                pause = _POLL_S
                try:
                    seen = status = told or self.ledger.status(task)
                    awaited = status.awaited
                    announcer.look(status, validator.refusals)
                    bar.look(status)
                    part.models.know(status.model)
                    acted = [settler.act(status, validator), validator.act(status), trainer.act(status)]
                    ended = _ended(status, settler)
                    if horizon is not None and not self._shares_store():
                        waits = validator.leaves_s > 0 or not (any(acted) or validator.turn_in_s < math.inf)
                        horizon.act(status, waits=waits, completely=ended)
                    awaited = trainer.awaited or awaited
                    if ended:
                        part.journal.forget_masking()  # nothing is masked for this task any more
                        if status.state == CANCELLED:
                            self._on_wait(_cancelled(status))
                        elif unmeasured := stopped_unmeasured(status.task, status.head):
                            self._on_wait(unmeasured)
                        break
                    newcomers.look(validator.lacking, status.round.j)
                    pause = _SOON_S if any(acted) else min(_POLL_S, validator.turn_in_s)
                except LedgerRefused as refusal:  # the ledger moved on in between: read again, decide anew
                    if not suspension.explains(refusal):
                        refusals.count(refusal)
                except GatewayError as error:
                    if error.refuses_organisation and seen is not None and self._is_dismissed():
                        return self._leave(part, publisher, seen)
                    self._ledger_outage.bear(error)
                except (BlobUnavailableError, StoreWaitError) as error:
                    outage.bear(error)
                else:
                    refusals.clear()
                    outage.end()
                    self._ledger_outage.end()
                # Also after a refusal: who is suspended before he is dismissed gets nothing else from his own peer.
                if seen is not None and dismissal.found(seen):
                    return self._leave(part, publisher, seen)
                wakeups.wait(pause, awaited, validator.leaves_s)
        trainer.require_result()
        newest = self.ledger.latest_model(task).j

        def last() -> CommittedModel:
            publisher.publish(newest)  # committed just before everybody was stopped, it is in no store yet
            publisher.sync()
            return self.model(task, newest)

        return outage.outlast(last, stop)

    def _leave(self, part: Participation, publisher: ModelPublisher, status: TaskStatus) -> CommittedModel:
        """Return the newest model that can still be read after the channel has dismissed this organisation."""
        number = status.head.j
        with contextlib.suppress(FabricFLError):  # this job may have committed one since
            number = self.ledger.latest_model(part.task.id).j
            publisher.publish(number)
            publisher.sync()
        while True:
            try:
                model = CommittedModel(part.task, number, part.models.record(number).digest, part.models.read(number))
                break
            except (BlobUnavailableError, GatewayError):
                if number == 0:
                    raise
                number -= 1
        self._end(part.task, f", with model {number} of {part.task.rounds}")
        return model

    def _left_on_ledger(self) -> bool:
        """Return whether the ledger says that this organisation has left for good."""
        with contextlib.suppress(GatewayError, LedgerRefused):
            return self.msp_id in who_left(self.ledger)
        return False

    def _end(self, task: Task, how: str = "") -> None:
        """Say that this organisation has no part in a task any more."""
        self.has_left = True
        why = f"the channel has dismissed {self.msp_id}"
        with contextlib.suppress(GatewayError, LedgerRefused):
            if self.ledger.participant(self.msp_id).status == WITHDRAWN:
                why = f"{self.msp_id} has withdrawn"
        self._on_wait(f"{why}: its part in {name_of(task)} has ended{how}")

    def latest(self, task: str) -> CommittedModel:
        """Fetch the newest committed model, or the initial one before the first round."""
        return self.model(task, self.ledger.latest_model(task).j)

    def best(self, task: str) -> CommittedModel:
        """Fetch the model with the lowest loss that the validators measured; the newest where nobody measured one."""
        return self.model(task, number_to_use(self.ledger, task))

    def model(self, task: str, number: int) -> CommittedModel:
        """Fetch a task's number-th committed model; 0 is the initial one."""
        part = self._participation(task)
        return CommittedModel(part.task, number, part.models.record(number).digest, part.models.read(number))

    def evaluate(self, model: CommittedModel) -> dict[str, float]:
        """Evaluate a model on this organisation's holdout; return its loss and metrics by name."""
        return self._trainer_in(model.task).evaluate(TrainingTask.from_spec(model.task), self._own(model).weights)

    def predict(self, model: CommittedModel, record: Any) -> Any:
        """Predict the target of new records, which are written as in this organisation's own file.

        Args:
            model: A committed model.
            record: One record, as values by header; or a DataFrame, a file, or a database cursor after its query. If
                the task has no schema, an array with the features of each example.

        Returns:
            For an array the model's outputs.
            For one record probabilities of `yes` and `no` or of a category's levels, or a number by the target's name.
            For a DataFrame another one with these as columns, and the same rows. For a file or a cursor lists by name,
            and under `row` where each record stands. NaN stands where a record lacks a value that the model needs.

        Raises:
            LearningError: A record does not fit the task.
        """
        model = self._own(model)
        task, table = TrainingTask.from_spec(model.task), offered(self._trainer, "table")
        if takes_arrays(task, record):
            own = {"net": self.module(model)} if task.kind == TORCH else {}  # which may have no factory
            return predict_arrays(task, model.weights, record, **own)
        reading = table.reading if table is not None else None
        if isinstance(record, Mapping):
            return predict(task, model.weights, record, reading)
        records, predictions = predict_table(task, model.weights, record, usual=reading)
        return like_input(record, records, predictions)

    def decide(self, model: CommittedModel, state: Any) -> int:
        """Return the number of the best action in a state, among those that the organisations' logs have taken.

        Args:
            model: Of a task with a policy.
            state: The numbers that describe the situation, as in the logs.

        Raises:
            LearningError: The task learns no rule, or the state is not as in the logs.
        """
        return decide(TrainingTask.from_spec(model.task), model.weights, state)

    def module(self, model: CommittedModel) -> Any:
        """Return a committed model in its own library: a Keras model, a `torch.nn.Module`, or a `SavedModel`.

        Raises:
            ModelError: The task's PyTorch module is not known here, and its factory is not allowed.
        """
        return self._builder(model.task)(self._own(model))

    def compare(self, task: str, number: int | None = None) -> Comparison:
        """Compare a committed model with one that this organisation trains on its own data alone.

        Both start from the same weights, train for as many rounds, and answer for the records that are held out. Where
        a ridge regression does better than the own network, it stands for that. The result stays in the private folder.

        Args:
            task: the task's id.
            number: which committed model; the best if none is given, or the newest where nobody measured a loss.

        Returns:
            By how much the common model's errors are smaller or larger; `print` shows it as a sentence.

        Raises:
            DataError: the trainer has no holdout, or the task's models learn from all records.
            LedgerRefused: there is no such task or model.
        """
        chosen = number_to_use(self.ledger, task) if number is None else number
        if not chosen:
            raise LedgerRefused("FL-MODEL-UNKNOWN", f"{task} has no common model yet")
        return self._compared(task, chosen)[0]

    def comparison(self, task: str) -> Comparison | None:
        """Return what `compare` has found for a task's best model; None where it was not asked yet."""
        kept = Comparison.kept(self._private, task)
        return kept if kept is not None and kept.model == number_to_use(self.ledger, task) else None

    def worth(self, task: str) -> str:
        """Learn with all others whether taking part in a masked task was worth it for all together.

        Each organisation adds what its held-out records say, under masks. It waits for the others as long as the task
        is patient; called again, it goes on.

        Args:
            task: the task's id, which has ended.

        Returns:
            A sentence; "" where nobody learns it, or others are still missing. `on_wait` is told who, or why it is left
            out.

        Raises:
            LedgerRefused: there is no such task, or somebody has taken the name of the task that adds up.
        """
        record = self.ledger.task(task)
        if why := left_out(self.ledger, record):
            self._on_wait(f"{task} has ended. {why}")
            return ""
        judging = self._ledger_outage.outlast(partial(judging_task, self.ledger, self._store, record))
        if judging is None:
            return ""
        if self.msp_id in judging.trainers:
            judged, held, table = None, None, self.table
            if type(table) is OwnTable and record.data is not None:  # devices would have to train once more
                try:
                    held = table.parts(Terms.from_text(record.data).schema)[1]
                    if held is not None:
                        _, judged = self._compared(task, judged_number(judging))
                except LearningError as error:
                    self._on_wait(f"Nothing is added here to what all together learn: {error.message}.")
            if told := prepare(self._private, judging, judged, held):
                self._on_wait(told)
        model = self.run(judging.id, stop=_Patience(self.ledger, judging), progress=False)
        if not model.number:
            return ""
        return worth_results(TrainingTask.from_spec(judging), model.weights).title

    def _compared(self, task: str, chosen: int) -> tuple[Comparison, Judged]:
        """Compare a model with one of the own data alone; keep what came out."""
        model = self._own(self.model(task, chosen))
        if not kind_of(model.task.model.kind).holds_out:
            raise DataError(f"the models of {task} learn from all records: none are held out", code="FL-DATA-HOLDOUT")
        training, trainer = TrainingTask.from_spec(model.task), self._trainer_in(model.task)
        alone = replace(training, privacy=None)  # no noise: nobody else reads this model
        start = self.model(task, 0).weights
        own = best_alone(trainer, alone, task, self.msp_id, start, chosen)
        judged = Judged.of(trainer, training, model.weights, own)
        comparison = compared(judged, training, task, chosen, self._private)
        try:
            make_folder(self._private / task)
            comparison.keep(self._private)
        except (JournalError, OSError) as error:
            logger.warning("the comparison is not kept: %s", error)
        return comparison, judged

    def results(self, task: str) -> Any:
        """Return the table of an analysis as a pandas DataFrame with all digits; `result` returns model and scores.

        Its `attrs` have the title, single numbers such as the AIC as `facts`, and the `notes`.

        Raises:
            FabricFLError: The task is not a study, nothing was committed yet, or pandas is not installed.
        """
        model = self.latest(task)
        about = model.task.model
        shown = part_of(about.kind, "results", about.architecture)
        report = shown(TrainingTask.from_spec(model.task), model.weights)
        return report.frame()

    def history(self, task: str) -> pd.DataFrame:
        """Return a task's models with what they were worth, as a DataFrame by the model's number."""
        return notebook.history(self.ledger, task)

    def plot(self, task: str, metric: str | None = None) -> Axes:
        """Draw a metric over a task's models, beside the simplest guess; return matplotlib's axes.

        Args:
            task: the task's id.
            metric: by name, such as `loss`; that which tells most, if none is given.
        """
        return notebook.plot(self.ledger, task, metric)

    def __repr__(self) -> str:
        return f"Participant({self.msp_id!r})"

    def close(self) -> None:
        """End the worker process and the connection, if `connect` opened it."""
        self._resources.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def _use(self, trainer: Trainer) -> None:
        self._trainer = trainer
        keep_in = offered(trainer, "keep_in")
        if keep_in is not None:
            keep_in(self._private / ".training")  # no task has such an id
        if self.table is not None:
            self.table.rules = self._rules or self.table.rules
            self.table.first = FirstSchemas(self._private)

    def _use_new(
        self, task: Task, data: Any, holdout: Any, options: Mapping[str, Any], table: OwnTable | None = None
    ) -> None:
        """Make a trainer for a task. It takes over a `table` that was read before: a cursor can be read only once."""
        if task.id in self.creator.modules and data is not None:
            options = {"model": deepcopy(self.creator.modules[task.id]), **options}
        trainer = trainer_for_task(task, data, holdout, options)
        if type(table) is OwnTable and isinstance(trainer, Holding):
            trainer.table = table
        self._made.close()
        self._made.callback(trainer.close)
        self._use(trainer)

    def _builder(self, task: Task) -> Callable[[CommittedModel], Any]:
        """Return what makes a task's models in their own library, also after `close`."""
        return module_builder(task, self._trainer, self.creator.modules.get(task.id))

    def _result(self, model: CommittedModel) -> Result:
        build = partial(self._builder(model.task), self._own(model))
        return self._ledger_outage.outlast(partial(Result.read, self.ledger, model, build))

    def _own(self, model: CommittedModel) -> CommittedModel:
        """Return a model with this organisation's own layers, if its task has any."""
        return replace(model, weights=with_own_layers(model.task, model.weights, self._private))

    def _msp_id_of(self, name: str) -> str:
        try:
            return msp_id_of(name, self.ledger.participants(), "organisation")
        except TaskFileError as error:
            raise UnknownNameError(error.message, remedy=error.remedy) from None

    def _shares_store(self) -> bool:
        """Return whether another organisation's blobs lie in the own store, too; then nothing may be deleted there."""
        owners = [other for other, store in self._others.items() if other != self.msp_id and store.is_same(self._store)]
        if owners and owners != self._sharers:
            self._sharers = owners
            logger.warning("%s is the store of %s as well: nothing is deleted there", self._store, ", ".join(owners))
        return bool(owners)

    def _counted_first(
        self, task: str, stop: threading.Event | None, accept: bool, progress: bool, approval: str | None
    ) -> str | None:
        """Count where only the counting task exists, and wait for the other.

        Returns:
            The counting task's id when it was stopped there; None when the other is there.
        """
        counting = counting_of(self.ledger.find_task, task)
        if counting is None or self.ledger.find_task(task) is not None:
            return None
        self.run(counting.id, stop=stop, accept=accept, progress=progress, approval=approval)
        return None if self.await_task(task, counting, stop) else counting.id

    def await_task(self, task: str, counting: Task, stop: threading.Event | None = None) -> bool:
        """Wait until the task exists for which data was counted.

        Args:
            task: its id.
            counting: the task that has counted.
            stop: ends the waiting when it is set.

        Returns:
            Whether it exists: not when somebody has stopped the waiting, or this organisation has left meanwhile.
        """
        waiting, dismissal = stop or threading.Event(), Dismissal(self._left_on_ledger, self._is_dismissed)
        find = partial(self._ledger_outage.outlast, partial(self.ledger.find_task, task), stop)
        self._ledger_outage.outlast(partial(self.creator.create_if_counted, task), stop)
        if not self.has_left and find() is None:
            self._ledger_outage.outlast(partial(require_not_ended, self.ledger, counting), stop)
            self._on_wait(awaits_creation(task, counting.sponsor, self.ledger))
        while not self.has_left and find() is None:
            if dismissal.on_ledger():
                self._end(counting)
            elif waiting.wait(_POLL_S):
                return False
            self._ledger_outage.outlast(partial(self.creator.create_if_counted, task), stop)
        return not self.has_left

    @property
    def table(self) -> OwnTable | None:
        """Return the organisation's own table; None where its trainer has none."""
        table = offered(self._trainer, "table")
        return table if isinstance(table, OwnTable) else None

    def _require_fitting(self, task: Task) -> None:
        """Refuse a table that does not fit at once, and not when this organisation's turn comes."""
        table = self.table
        if table is None or task.data is None or task.crossing is not None or task.model.kind == WORTH:
            return  # the sums that say what models are worth were written down before: no table is read
        if not self.ledger.status(task.id).finished:
            if kind_of(task.model.kind).answers:  # it needs the values of its own columns alone
                table.require_readable(task.data)
            else:
                table.require_fitting(task.data)
            if kind_of(task.model.kind).results or in_threes(task.id):  # a study, or the counts before one
                told = table.rules.require_least(Terms.from_text(task.data).schema, name_of(task))
                if told:
                    self._on_wait(told)

    def _require_part(self, task: Task) -> None:
        """Refuse an organisation that has no part in the task: it would wait in vain until the task has ended."""
        if self.ledger.participant(self.msp_id).status == WITHDRAWN:
            raise LedgerRefused("FL-PARTICIPANT-INACTIVE", f"{self.msp_id} has withdrawn")
        if self._masked_only and self.msp_id in task.trainers and task.masking is None:
            raise FabricFLError(
                f"{self.msp_id} takes part in masked tasks only, and in {task.id} {', '.join(task.validators)} would "
                "read each of its updates",
                code="FL-TASK-UNMASKED",
                remedy="Ask the sponsor for a masked task (`masking: {groups: 1}`). To take part in plain ones too, "
                "start without `--masked-only`, and remove `masked_only` from participant.json.",
            )
        if self.msp_id in task.trainers and task.purpose is not None:
            self._warn_undeclared(task.purpose)
        if self.msp_id in (*task.trainers, *task.validators):
            return
        electorate = self.ledger.electorate(task.id)
        elected = {*electorate.validators, *(validator for vote in electorate.votes for validator in vote.validators)}
        if self.msp_id not in elected:
            raise NotNamedError(f"the task {task.id} names {self.msp_id} neither as trainer nor as validator")

    def _require_noise(self, task: Task) -> None:
        """Refuse training that no budget bounds to an organisation that has privacy budgets."""
        if self.msp_id not in task.trainers or task.model.kind == COUNTS:
            return
        budgets = [budget.purpose for budget in self.ledger.budgets(self.msp_id)]
        if budgets and (task.privacy is None or task.purpose not in budgets):
            raise FabricFLError(
                f"{self.msp_id} has privacy budgets for {', '.join(budgets)}, and {task.id} trains without noise",
                code="FL-PRIVACY-NOISE",
                remedy="Ask the sponsor for `privacy` in the task's file. `--without-noise` trains all the same, and "
                "no budget counts what that tells.",
            )

    def _warn_undeclared(self, purpose: str) -> None:
        declared = [
            declaration for declaration in self.ledger.declarations(self.msp_id) if declaration.purpose == purpose
        ]
        if not declared or declared[-1].revoked:
            declare = shlex.join(("fabric-fl", "participant", "declare", purpose, "--data", "FILE"))
            logger.warning(
                "%s has no valid declaration for %s and is not selected: `%s`", self.msp_id, purpose, declare
            )

    def _trainer_in(self, task: Task) -> Trainer:
        require_kind(task.model.kind, task.model.architecture)
        return trainer_in(task.model.kind, self._trainer, self._private)

    def _require_no_refusal(self, question: str) -> None:
        if self.profile is not None:
            Approvals(Desk(self.profile)).require_no_refusal(question)

    def _participation(self, task: str, accept: bool = False, approval: str | None = None) -> Participation:
        record = self.ledger.task(task)
        trainer = self._trainer_in(record)
        if record.own is not None:
            trainer = cast("Trainer", OwnLayers(trainer, record, self._private))

        def observe(step: str, of: str, number: int) -> None:
            self._on_step(step, of, number)
            self._require_no_refusal(name_of(record))  # an update that was trained meanwhile is not sent

        return Participation(
            msp_id=self.msp_id,
            task=record,
            ledger=self.ledger,
            journal=Journal(self._private, task),
            store=self._store,
            reader=self._reader,
            trainer=trainer,
            observer=observe,
            accept=accept,
            spending=self.spending if record.privacy is not None and self.msp_id in record.trainers else None,
            private=self._private,
            tell=self._on_wait,
            approval=approval,
        )


def _ended(status: TaskStatus, settler: SettlerRole) -> bool:
    return status.head.status != RUNNING and not settler.pending(status)


def _cancelled(status: TaskStatus) -> str:
    """Return what whoever goes on with the newest model should know."""
    models = status.head.j
    worth = f"the newest is model {models}" if models else "there is only the initial one, which has learnt nothing"
    return f"{name_of(status.task)} was cancelled after {models} of {status.task.rounds} models: {worth}"


class _Patience(threading.Event):
    """Stop waiting for others to join a task once it has taken as long as the task is patient."""

    def __init__(self, ledger: FLLedger, task: Task, also: threading.Event | None = None) -> None:
        super().__init__()
        self._ledger, self._task, self._also = ledger, task, also
        self._ends = time.monotonic() + task.patience_s

    def is_set(self) -> bool:
        """Return whether nothing is to be waited for any more."""
        if not super().is_set() and time.monotonic() > self._ends:
            with contextlib.suppress(GatewayError):  # the job waits for the ledger, and then asks again
                if self._ledger.status(self._task.id).absent:
                    self.set()
        return super().is_set() or (self._also is not None and self._also.is_set())


class _Suspension:
    """Tell the refusals that are due to this organisation's own suspension, which may end, from all others."""

    def __init__(self, ledger: FLLedger, msp_id: str) -> None:
        self._ledger = ledger
        self._msp_id = msp_id
        self._told = False

    def explains(self, refusal: LedgerRefused) -> bool:
        """Return whether waiting for the end of a suspension is all that can be done."""
        if refusal.code != "FL-PARTICIPANT-INACTIVE":
            return False
        participant = self._ledger.participant(self._msp_id)
        if participant.status == SUSPENDED and not self._told:
            logger.warning("%s is suspended by the %s: waiting", self._msp_id, participant.suspended_by)
            self._told = True
        return participant.status == SUSPENDED


class _Refusals:
    """Tell a race, which reading again resolves, from a refusal that would repeat for ever."""

    def __init__(self) -> None:
        self._last = ""
        self._times = 0

    def count(self, refusal: LedgerRefused) -> None:
        text = str(refusal)
        self._times = self._times + 1 if text == self._last else 1
        self._last = text
        logger.info("refused, reading the ledger again: %s", text)
        if self._times >= _REFUSALS:
            raise refusal

    def clear(self) -> None:
        self._last, self._times = "", 0


class _Wakeups:
    """Wake the loop when enough has happened on the ledger; a lost stream costs at most the poll interval."""

    def __init__(self, ledger: FLLedger, task: str) -> None:
        self._ledger = ledger
        self._task = task
        self._happened = threading.Condition()
        self._counts: Counter[str] = Counter()
        self._submitted = (0, 0)  # the newest round that somebody has submitted to, and how many have
        self._listens = threading.Event()
        self._closed = threading.Event()
        self._close_stream: Callable[[], None] = lambda: None
        self._thread = threading.Thread(target=self._listen, name="ledger-events", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        self._listens.wait(_POLL_S)  # what happens before the first look at the ledger is seen there
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._closed.set()
        self._close_stream()
        self._thread.join(timeout=5)

    def forget(self) -> None:
        """Count from now on; called before the ledger is read, so that nothing is missed in between."""
        with self._happened:
            self._counts.clear()

    def tell(self, last: TaskStatus, organisation: str) -> TaskStatus | None:
        """Return where the task stands now, where the events tell it without a look at the ledger.

        Each participant submits once, so as many calls as there are selected mean that all have. Whoever has heard
        fewer, because a stream was lost, looks.
        """
        round_ = last.round
        with self._happened:
            if round_.status != OPEN or round_.groups is not None or last.exchange is not None:
                return None
            if not self._counts.keys() <= {_SUBMIT, _REVEAL} or self._submitted != (
                round_.number,
                len(round_.selected),
            ):
                return None
            del self._counts[_SUBMIT]  # others may have revealed already, and are not waited for again
        return last.with_all_submitted(organisation)

    def wait(self, seconds: float, awaited: Mapping[str, int], leaves_s: float = 0.0) -> None:
        """Wait until a function was called as often as `awaited` says, or once if it is not named there.

        Args:
            seconds: For how long at most.
            awaited: How often, by function.
            leaves_s: For how long to wait then for what others make of it, if only these functions were called.
        """

        def enough() -> bool:
            return any(count >= awaited.get(function, 1) for function, count in self._counts.items())

        with self._happened:
            if self._happened.wait_for(enough, seconds) and leaves_s:
                self._happened.wait_for(lambda: not self._counts.keys() <= awaited.keys(), leaves_s)

    def _listen(self) -> None:
        while not self._closed.is_set():
            try:
                with self._ledger.events(self._task) as events:
                    self._close_stream = events.close
                    self._listens.set()
                    for function, about in events:
                        with self._happened:
                            self._counts[function] += 1
                            if function == _SUBMIT:
                                number, count = self._submitted
                                self._submitted = (about["round"], count + 1 if about["round"] == number else 1)
                            self._happened.notify_all()
            except FabricFLError as error:
                logger.info("events interrupted, listening again: %s", error)
                self._listens.set()
                self._closed.wait(_POLL_S)
