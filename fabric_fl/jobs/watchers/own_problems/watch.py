"""The one source of the problems that only an organisation's own jobs and private folder show."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from fabric_fl._util.text import capitalised
from fabric_fl.aggregation import Tensors
from fabric_fl.jobs.watchers.own_problems.lost_state import LostState
from fabric_fl.jobs.watchers.own_problems.served_check import UNSERVED_REMEDY
from fabric_fl.jobs.watchers.own_problems.shortened_updates import ShortenedUpdates
from fabric_fl.jobs.watchers.own_problems.undelivered import UndeliveredUpdates
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.notices import Notice, Notify
from fabric_fl.reporting.problems import TaskProblem
from fl_chaincode.records import Round, Task

if TYPE_CHECKING:
    from fabric_fl.learning.own_code.local_metrics import LocalMetrics


class OwnProblems:
    """Is told of each step of an organisation's jobs, warns at once, and lists the problems for a `Result`."""

    def __init__(self, ledger: FLLedger, msp_id: str, private: Path) -> None:
        self._ledger, self._msp_id, self._private = ledger, msp_id, private
        self._lost_state = LostState(ledger, msp_id, private)
        self._unserved = ""

    def report_unserved(self, problem: str, notify: Notify) -> None:
        """Warn that partners do not read this job's store, and keep that as the cause of lost updates."""
        self._unserved = problem
        notify(Notice("FL-WARN-UNDELIVERED", f"{capitalised(problem)}. {UNSERVED_REMEDY}"))

    def before_training(self, task: Task, notify: Notify) -> None:
        """Check the state from which a job begins to train."""
        self._lost_state.report_before_training(task, notify)

    def after_training(self, task: Task, j: int, delta: Tensors | None, notify: Notify) -> None:
        """Check the update for model `j`, which is None if the trainer has skipped the round."""
        self._lost_state.note_training(task, j)
        if delta is not None and kind_of(task.model.kind).is_trained:
            ShortenedUpdates(self._private, task).note(j, delta, notify)

    def after_round(self, task: Task, round_: Round) -> None:
        """Check an ended round that has not used the organisation's update."""
        if self._msp_id in round_.missed and self._msp_id in (round_.set or ()):
            UndeliveredUpdates(self._private, task.id).note(round_.number, self._unserved)

    def before_using(self, task: Task, number: int, notify: Notify) -> None:
        """Check the local state with which a committed model is completed."""
        self._lost_state.report(task, number, notify)

    def problems(self, task: Task, number: int, log: LocalMetrics | None) -> list[TaskProblem]:
        """Return a task's problems up to a model, given the log of the user's `fit` if the task can have one."""
        found = list(self._lost_state.problems(task, number))
        stored = ShortenedUpdates(self._private, task).problem(), UndeliveredUpdates(self._private, task.id).problem()
        found += [replace(problem, members=(self._name(),)) for problem in stored if problem]
        if log is not None and (log.replaced_rounds() or log.frozen_statistics()):
            from fabric_fl.reporting.problems.own_code import problems_of_fit

            found += problems_of_fit(self._name(), log)
        return found

    def _name(self) -> str:
        return self._ledger.participant(self._msp_id).name
