"""A trainer's side of the guard under masks: measure its own update, and shorten it if it is overlong."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property

from fabric_fl.aggregation.magnitudes import Magnitudes, MaskedGuard, MeasuredUpdate, Shortening
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.roles.consent_check import ConsentCheck
from fabric_fl.learning import TrainResult
from fabric_fl.ledger.weights import Weights
from fabric_fl.reporting.ways_on import continuation
from fabric_fl.rounds import masked_guard
from fl_chaincode.records import ABORTED, Model, Reveal, Round, Task

_Sent = tuple[Magnitudes, Shortening] | None
"""What decides an update's factor: its magnitudes and the verdict on it, or None if it is whole."""


class OwnGuard:
    """Applies a masked task's guard to this organisation's updates.

    If another masked task has trained from the same model, the two sums may differ only in this update's factor, which
    would show the update. That needs this organisation's consent, also if only the other task has the guard.
    """

    def __init__(self, context: JobContext, consent: ConsentCheck) -> None:
        self._context, self._consent = context, consent

    def magnitudes(self, result: TrainResult) -> Magnitudes | None:
        """Return what the organisation publishes about an update; None if the task has no guard."""
        return measured.magnitudes if (measured := self._measure(result)) else None

    def as_sent(self, round_: Round, result: TrainResult) -> tuple[TrainResult, Magnitudes | None]:
        """Return a round's update as it goes into the sum, and its magnitudes before any shortening.

        Raises:
            ExposureError: Another task has had this update with another factor, and the organisation has not agreed.
        """
        context, measured = self._context, self._measure(result)
        guard = masked_guard(context.task, context.models.record(round_.j - 1), context.weights)
        verdict = guard.verdict(context.msp_id, measured.magnitudes) if guard and measured else None
        if measured is None or verdict is None:
            self._require_same_factor(None, self._followed_models(round_))
            return result, None if measured is None else measured.magnitudes
        self._require_same_factor((measured.magnitudes, verdict), self._models_elsewhere(round_.base))
        return TrainResult(measured.shortened(verdict.limit), result.num_examples), measured.magnitudes

    def _measure(self, result: TrainResult) -> MeasuredUpdate | None:
        task = self._context.task
        if task.guard is None:
            return None
        return MeasuredUpdate(result.delta, task.guard, task.quantisation, task.aggregation.norm)

    def _require_same_factor(self, now: _Sent, models: list[tuple[Task, Model]]) -> None:
        for other, model in models:
            if any(sent != now for sent in self._sent_from(other, model)):
                task = self._context.task.id
                restart = continuation(self._context.ledger, self._context.task, restart=True)
                self._consent.require_own(
                    f"everybody could work out your update, because {task} and {other.id} train from the same model, "
                    f"and the guard of {other.id if now is None else task} shortens it",
                    "Without any consent, " + restart.sentence,
                )

    def _models_elsewhere(self, digest: str) -> list[tuple[Task, Model]]:
        """Return the models with this digest in this trainer's other masked tasks. That searches all models."""
        context, ledger = self._context, self._context.ledger.tolerant()
        if context.organisation.is_simulated:  # It compares no training tasks.
            return []
        found = (model for model in ledger.models_with_digest(digest) if model.task != context.task.id)
        pairs = ((ledger.task(model.task), model) for model in found)
        return [(task, model) for task, model in pairs if task.masking is not None and context.msp_id in task.trainers]

    @cached_property
    def _beginnings(self) -> list[tuple[Task, Model]]:
        """This task's first model in each other masked task that has a guard."""
        if self._context.task.adds_up:
            return []
        return [pair for pair in self._models_elsewhere(self._context.task.model.initial) if pair[0].guard is not None]

    def _followed_models(self, round_: Round) -> list[tuple[Task, Model]]:
        """Return the round's base in those of these tasks that have gone the same way as this one."""
        ledger = self._context.ledger.tolerant()
        numbered = ((task, first.j + round_.j - 1) for task, first in self._beginnings)
        found = ((task, model) for task, j in numbered for model in ledger.stored_models(task.id, [j]))
        return [(task, model) for task, model in found if model.digest == round_.base]

    def _sent_from(self, task: Task, model: Model) -> Iterator[_Sent]:
        """Yield how this organisation has sent each update that it has trained from a model, also in aborted rounds.

        If a round was aborted while it still took updates, no file has left its trainer.
        """
        ledger, me = self._context.ledger.tolerant(), self._context.msp_id
        following = next(ledger.stored_models(task.id, [model.j + 1]), None)
        guard: MaskedGuard | None = None
        for number in range(model.round + 1, (following or ledger.head(task.id)).round + 1):
            if (round_ := ledger.round(task.id, number)).status == ABORTED and not round_.set:
                continue
            for reveal in ledger.records(Reveal, {"task": task.id, "round": number, "participant": me}):
                guard = guard or masked_guard(task, model, Weights(ledger, task.id))
                verdict = guard.verdict(me, reveal.magnitudes) if guard and reveal.magnitudes else None
                yield (reveal.magnitudes, verdict) if verdict and reveal.magnitudes else None
