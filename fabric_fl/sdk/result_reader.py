"""Build an organisation's `Result` from the ledger, and from what only its own private folder shows."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from functools import cache, partial
from typing import TYPE_CHECKING, Any
from weakref import WeakSet

from fabric_fl.jobs.context import OrganisationContext
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.torch import KIND as TORCH
from fabric_fl.models import CommittedModel
from fabric_fl.reporting.history import history_row
from fabric_fl.sdk.lazy_receipt import LazyReceipt
from fabric_fl.sdk.own_trainers import OwnTrainers
from fabric_fl.sdk.result import Result
from fl_chaincode.records import Task
from hlf.gateway import GatewayError

if TYPE_CHECKING:
    from fabric_fl.learning.own_code.local_metrics import LocalMetrics
    from fabric_fl.sdk.rounds import OnRound, RoundCaller


class ResultReader:
    """Reads the results of one organisation's tasks.

    Attributes:
        receipts: Those of the results that the program still holds.
    """

    def __init__(self, member: OrganisationContext, trainers: OwnTrainers) -> None:
        self._member, self._trainers = member, trainers
        self.receipts: WeakSet[LazyReceipt] = WeakSet()

    def read(self, model: CommittedModel) -> Result:
        """Return a `Result` with a committed model, and with its task's scores and history from the ledger.

        If the organisation has left the network and the peers reject its queries, the result has only the model.
        """
        member, ledger = self._member, self._member.ledger
        build = partial(self._trainers.module_builder(model.task), member.with_own_layers(model))
        self.receipts.add(receipt := LazyReceipt(ledger, model.task.id, model.number))
        if not self._trainers.latest.has_left:
            result = member.outage.call_with_retry(partial(Result.read, ledger, model, build, receipt))
            if local := self._local_metrics(model.task):
                local.add_to(result.history)
                names = {score.msp_id: name for name, score in result.scores.items()}
                result.history.organisation = names.get(member.msp_id, result.history.organisation)
            return self._with_own_problems(result)
        with contextlib.suppress(GatewayError):  # Peers may refuse an organisation that was dismissed.
            return Result.read(ledger, model, build, receipt)
        return Result.of_model_only(model, build)

    def model_only(self, model: CommittedModel) -> Result:
        """Return a `Result` without scores and history."""
        return self._with_own_problems(Result.of_model_only(model, partial(self.module, model), is_member=True))

    def module(self, model: CommittedModel) -> Any:
        """Return a committed model, with the organisation's own layers, as an object of its library."""
        return self._trainers.module_builder(model.task)(self._member.with_own_layers(model))

    def round_caller(self, task: str, on_round: OnRound) -> RoundCaller:
        """Return an object that passes each committed model of a task, with its metrics, to the callback `on_round`."""
        from fabric_fl.sdk.rounds import RoundCaller

        member = self._member
        local_metrics = cache(lambda: self._local_metrics(member.ledger.task(task)))  # The task may not exist yet.

        def row(number: int) -> dict[str, Any]:
            rows = [history_row(member.ledger, task, number)]
            if local := local_metrics():
                local.add_to(rows)
            return rows[0]

        def retried(number: int) -> dict[str, Any]:
            return member.outage.call_with_retry(partial(row, number))

        return RoundCaller(task, on_round, retried, lambda number: self.module(member.model(task, number)))

    def _local_metrics(self, task: Task) -> LocalMetrics | None:
        """Return the metrics that the user's `fit` has logged on this computer; None if the task can have no `fit`."""
        if task.model.kind != TORCH and not kind_of(task.model.kind).own_code:
            return None
        from fabric_fl.learning.own_code.local_metrics import LocalMetrics

        return LocalMetrics(self._member.private, task.id)

    def _with_own_problems(self, result: Result) -> Result:
        """Return a result with the problems that only this organisation's private folder shows."""
        if self._trainers.latest.has_left:
            return result
        task = result.committed.task
        find = partial(self._member.own_problems.problems, task, result.number, self._local_metrics(task))
        own = self._member.outage.call_with_retry(find)
        return replace(result, problems=(*result.problems, *own)) if own else result
