"""Check that an organisation's `Trainer` object and data fit a task, before it joins or first trains."""

from __future__ import annotations

from fabric_fl.aggregation import ModelBlob
from fabric_fl.disclosure.records.example_filter import ExampleFilter
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.roles.consent_check import ConsentCheck
from fabric_fl.jobs.roles.copy_check import CopyCheck
from fabric_fl.jobs.roles.repetition_check import RepetitionCheck
from fabric_fl.learning import DataError, ModelError
from fabric_fl.learning.registry import kind_of
from fabric_fl.learning.trainer import abilities
from fabric_fl.learning.trainer_checks import (
    check_trainer_outputs,
)
from fabric_fl.ledger.taskgroup import EVALUATION
from fabric_fl.notices import Notice
from fl_chaincode.records import Task


class TrainerCheck:
    """The checks of one job's trainer.

    Attributes:
        selection: Chooses the records to train on; None if all are used, as in a simulation.
        repetition: Chooses them for a trainer that `selection` cannot ask.
        copies: Finds copies of records in a task with noise.
    """

    def __init__(self, context: JobContext, consent: ConsentCheck) -> None:
        self._context = context
        self._has_passed = False
        self.copies = CopyCheck(context)
        is_filtered = filters_examples(context.task) and not context.organisation.is_simulated
        self.selection = ExampleFilter(context.training, context.trainer, context.private) if is_filtered else None
        is_own = is_filtered and context.task.model.kind != EVALUATION and abilities(context.trainer).select is None
        self.repetition = RepetitionCheck(context, consent) if is_own else None

    def check_once(self, model: ModelBlob) -> None:
        """Raise an error if the trainer or its data do not fit the task and this model, unless they have passed."""
        if not self._has_passed:
            self.require_abilities()
            self._context.trainer.check(self._context.training, model)
            if self.selection is not None and self.selection.choose():
                self._context.trainer.check(self._context.training, model)  # the selected records may be too few
            if self.repetition is not None:
                self.repetition.choose()
            if self._context.task.data is not None:
                from fabric_fl.jobs.tabular.single_record import require_no_single_record

                require_no_single_record(self._context)
            self.copies.require_single_records()
            self._check_trainer_metrics(model)
            self._has_passed = True

    def require_abilities(self) -> None:
        """Raise ModelError if the task asks for FedProx, SCAFFOLD, fixed steps or DP-SGD, which the trainer lacks."""
        algorithm = self._context.training.algorithm
        if algorithm is not None and not abilities(self._context.trainer).corrects_drift:
            raise ModelError(
                f"{self._context.task.id} trains with {algorithm}, which {type(self._context.trainer).__name__} lacks",
                code="FL-MODEL-OPTION",
                remedy="Take part with NumpyTrainer, TFFTrainer, KerasTrainer or TorchTrainer. "
                "For a custom trainer, see `fabric-fl docs custom-trainers`.",
            )
        if (steps := self._context.training.steps) and not abilities(self._context.trainer).counts_steps:
            raise ModelError(
                f"{self._context.task.id} has {steps} steps in a round, and {type(self._context.trainer).__name__} "
                "counts only epochs",
                code="FL-MODEL-OPTION",
                remedy="Ask for a task with `epochs`. A custom trainer follows `task.steps`, and sets `counts_steps`.",
            )
        if self._context.task.privacy is not None and not abilities(self._context.trainer).adds_noise:
            raise ModelError(
                f"{self._context.task.id} asks for noise in training, which "
                f"{type(self._context.trainer).__name__} lacks",
                code="FL-PRIVACY-TRAINER",
                remedy="Take part with a trainer that adds it: NumpyTrainer, TFFTrainer, KerasTrainer, or TorchTrainer "
                "without a custom loop or loss. In a task from `weights_of`, a PyTorch `fit` gets it from "
                "`job.private`. Or ask for a task without `privacy`.",
            )

    def _check_trainer_metrics(self, model: ModelBlob) -> None:
        """Check before the first round that the `Trainer` object returns usable evaluation metrics.

        This is done only if the organisation is a validator that will use them, to score updates or to detect
        divergence.
        """
        task, trainer = self._context.task, self._context.trainer
        scores = task.scoring.rule != "none"
        if self._context.msp_id not in task.validators or not (scores or task.worst):
            return
        if task.stop is not None and task.stop.patience is not None and not kind_of(task.model.kind).adapter:
            self._warn_unmeasured(task.stop.metric, model)
        has_one_group = task.masking is not None and task.masking.groups == 1  # one sum has nothing to be compared with
        by_losses = (
            scores
            and not has_one_group
            and (abilities(trainer).holdout_gradient is None or not task.scoring.is_cumulative)
        )
        check_trainer_outputs(trainer, self._context.training, model, compares=by_losses or task.worst is not None)

    def _warn_unmeasured(self, metric: str, model: ModelBlob) -> None:
        """Warn before the first round if this validator cannot measure the metric by which the task stops."""
        context, count = self._context, abilities(self._context.trainer).holdout_examples
        try:
            if count is not None:
                count(context.training, model)
        except DataError as error:
            if error.code != "FL-DATA-HOLDOUT":
                raise
            context.notify(
                Notice(
                    "FL-WARN-STOP-METRIC",
                    f"{context.task.id} stops when its {metric} no longer improves, and your organisation has no "
                    "holdout. If no validator measures it, the rule cannot act.",
                )
            )


def filters_examples(task: Task) -> bool:
    """Return whether an `ExampleFilter` chooses the records to train on in a task, to prevent differencing.

    Differencing means subtracting two tasks' sums of updates to expose a patient who is in only one of them. Only
    masked training needs the filter: statistical analyses have a separate protection, DP noise hides single records,
    and unmasked updates are readable anyway.
    """
    return task.masking is not None and task.privacy is None and not kind_of(task.model.kind).adapter
