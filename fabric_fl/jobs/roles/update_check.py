"""The checks and notices before and after a trainer's local training in a round."""

from __future__ import annotations

from fabric_fl._util.waivers import CLIPPED_UPDATE, waived
from fabric_fl.aggregation import ModelBlob
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.forgotten_tasks import note_sending
from fabric_fl.jobs.revocation import RevocationCheck
from fabric_fl.jobs.roles.trainer_check import TrainerCheck
from fabric_fl.learning import TrainingTask, TrainResult
from fabric_fl.learning.keras.batch_normalisation import learns_statistics
from fabric_fl.learning.quantisation_check import require_precision, require_range
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.trainer import SkippedRound
from fabric_fl.learning.trainer_checks import evaluate_and_validate, require_change
from fabric_fl.notices import Notice


class UpdateCheck:
    """Checks that a job may train, and that it may send the result. Throughout, `j` is the model to be produced."""

    def __init__(self, context: JobContext, trainer_check: TrainerCheck, revocation: RevocationCheck) -> None:
        self._context, self._trainer_check, self._revocation = context, trainer_check, revocation
        self._has_trained = False

    def before_training(self, model: ModelBlob) -> None:
        """Check that the trainer fits the model, and choose the records to train on."""
        context = self._context
        self._trainer_check.check_once(model)
        if self._trainer_check.selection is not None:
            self._trainer_check.selection.begin()
        if not self._has_trained:  # An update from before a restore may have been committed since this job started.
            context.organisation.own_problems.before_training(context.task, context.notify)

    def after_training(self, j: int, training: TrainingTask, model: ModelBlob, result: TrainResult) -> None:
        """Raise an error if the result must not be sent, and warn if the trainer had no examples."""
        context = self._context
        self._revocation.require_unrevoked()  # Training can take hours.
        self._trainer_check.copies.require_single_records(result.num_examples)
        if not self._has_trained:
            self._revocation.remember_first_data()
            note_sending(context)
            self._has_trained = True
        if isinstance(result, SkippedRound):
            context.organisation.own_problems.after_training(context.task, j, None, context.notify)
            if context.task.masking is not None:
                return
            text = f"Your organisation has no examples for model {j} of {training.id}, and sends no change."
            context.notify(Notice("FL-WARN-NO-EXAMPLES", text))
        elif not kind_of(training.kind).adapter:  # A kind with an adapter, such as an analysis, may send only zeros.
            require_change(context.trainer, training, result)
        self._require_representable(j, training, model, result)

    def before_sending(self, j: int, result: TrainResult) -> None:
        """Note the update as it will be quantised, and warn if the task's limit on its length shortens it."""
        context = self._context
        context.organisation.own_problems.after_training(context.task, j, result.delta, context.notify)

    def _require_representable(self, j: int, training: TrainingTask, model: ModelBlob, result: TrainResult) -> None:
        context = self._context
        if CLIPPED_UPDATE in waived(context.options.accept):
            return
        organisation = getattr(context.trainer, "own_code_of", None)
        caller = f"`fit` of {organisation}" if organisation else "training"
        statistics = context.statistics_in(result.delta.names)
        if organisation or kind_of(training.kind).is_trained:
            require_range(context.task, result.delta, caller, statistics)
        if organisation or learns_statistics(training.kind, training.architecture):
            require_precision(context.task, j, model, result.delta, caller, self._holdout_loss, statistics)

    def _holdout_loss(self, model: ModelBlob) -> float:
        return evaluate_and_validate(self._context.trainer, self._context.training, model)["loss"]
