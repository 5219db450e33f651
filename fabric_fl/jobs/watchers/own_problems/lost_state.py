"""Report local training state that is older than the organisation's last update on the ledger, as after a restore."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from fabric_fl.learning.local_state import LocalState
from fabric_fl.learning.personalisation import own_layer_store
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.notices import Notice, Notify
from fabric_fl.reporting.problems.problem import TaskProblem
from fabric_fl.tasks.notices import APP_DIGEST
from fl_chaincode.records import RUNNING, Task
from fl_chaincode.specification import SCAFFOLD
from hlf.osutil.atomic_write import PRIVATE, write_atomically

_FILE = "lost-state.txt"
_IDLE_FILE = "idle-model.txt"
_ADVICE = "Your model may be worse for it. Put back the task's folder from a newer backup, or train for more rounds."


class LostState:
    """Compares what an organisation keeps between rounds with the models that include its updates."""

    def __init__(self, ledger: FLLedger, msp_id: str, private: Path) -> None:
        self._ledger, self._msp_id, self._private = ledger, msp_id, private
        self._last_updates: dict[tuple[str, int], int] = {}
        self._reported: set[str] = set()

    def report(self, task: Task, number: int, notify: Notify) -> None:
        """Notify the user once if the state is too old for the model with this number."""
        self._notify(self._findings(task, number), notify)

    def report_before_training(self, task: Task, notify: Notify) -> None:
        """Notify the user if a job continues from state that is too old. Store that, because training hides the gap."""
        if not any(self._stored(task, is_training=True)) or (head := self._ledger.head(task.id)).status != RUNNING:
            return
        if findings := self._findings(task, head.j, is_training=True):
            self._notify(findings, notify)
            lines = dict.fromkeys((*self._earlier_findings(task), *findings))
            write_atomically(self._private / task.id / _FILE, "\n".join(lines), mode=PRIVATE)

    def note_training(self, task: Task, j: int) -> None:
        """Note that own code has trained model `j` here, if it has stored no state that shows this."""
        if kind_of(task.model.kind).own_code and any(stored < j for _, stored in self._stored(task, is_training=True)):
            write_atomically(self._private / task.id / _IDLE_FILE, str(j), mode=PRIVATE)

    def problems(self, task: Task, number: int) -> tuple[TaskProblem, ...]:
        """Return the problem, if the state is too old for a model, or a job has trained on from such state."""
        findings = dict.fromkeys((*self._earlier_findings(task), *self._findings(task, number)))
        if not findings:
            return ()
        return (TaskProblem("lost-state", (self._ledger.participant(self._msp_id).name,), " ".join(findings), _ADVICE),)

    def _notify(self, findings: list[str], notify: Notify) -> None:
        for finding in findings:
            if finding not in self._reported:
                self._reported.add(finding)
                notify(Notice("FL-WARN-LOST-STATE", f"{finding} {_ADVICE}"))

    def _earlier_findings(self, task: Task) -> list[str]:
        with suppress(FileNotFoundError):
            return (self._private / task.id / _FILE).read_text(encoding="utf-8").splitlines()
        return []

    def _findings(self, task: Task, number: int, *, is_training: bool = False) -> list[str]:
        return [
            f"Model {last} of {task.id} has your update, but your private folder lacks the {what} from that round. "
            + (f"The values of model {stored} are used instead." if stored else "The initial values are used instead.")
            for what, stored in self._stored(task, is_training=is_training)
            if stored < number and stored < (last := self._last_update(task, number))
        ]

    def _stored(self, task: Task, *, is_training: bool) -> Iterator[tuple[str, int]]:
        """Yield the name of each kind of state that the task has, and the newest model for which it is stored."""
        if self._msp_id not in task.trainers:
            return
        if task.own is not None:
            yield "personalised layers", _newest(own_layer_store(task, self._private))
        if is_training and task.training.algorithm == SCAFFOLD:
            yield "correction for SCAFFOLD", _newest(LocalState(self._private / task.id / SCAFFOLD))
        if kind_of(task.model.kind).own_code:
            from fabric_fl.learning.own_code.architecture import Architecture
            from fabric_fl.learning.own_code.local_arrays import local_array_store
            from fabric_fl.learning.own_code.local_metrics import LocalMetrics

            # Own code stores nothing in a round that it skips, nor state that has never changed.
            log, idle = LocalMetrics(self._private, task.id), 0
            with suppress(FileNotFoundError, ValueError):
                idle = int((self._private / task.id / _IDLE_FILE).read_bytes())
            if Architecture.from_text(task.model.architecture).local:
                yield "local arrays", max(idle, _newest(local_array_store(self._private, task.id)) or log.last_update())
            if is_training and APP_DIGEST in json.loads(task.config or "{}"):
                yield "`context.state`, if your app has one,", max(idle, log.last_update())

    def _last_update(self, task: Task, number: int) -> int:
        """Return the newest model up to `number` that includes the organisation's update; 0 if none does."""
        known, j = self._last_updates, number
        while (
            j and (task.id, j) not in known and self._msp_id not in self._ledger.unmarked().model(task.id, j).included
        ):
            j -= 1
        return known.setdefault((task.id, number), known.get((task.id, j), j))


def _newest(state: LocalState) -> int:
    return max(state.numbers(), default=0)
