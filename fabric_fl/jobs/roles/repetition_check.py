"""Keep a masked task that repeats another from showing the few records that a user's own code has added or lost."""

from __future__ import annotations

from fabric_fl.disclosure.records.record_hashes import RecordHashes
from fabric_fl.disclosure.records.repeated_records import RepeatedRecords
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.roles.consent_check import ConsentCheck
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.trainer import abilities
from fabric_fl.notices import Notice
from fabric_fl.reporting.ways_on import continuation
from fl_chaincode.records import FINISHED


class RepetitionCheck:
    """Excludes such records, and asks for the organisation's consent only if that is impossible.

    It is for trainers without `select`, whose records `ExampleFilter` cannot compare.
    """

    def __init__(self, context: JobContext, consent: ConsentCheck) -> None:
        self._context, self._consent = context, consent
        self._chosen: RecordHashes | None = None  # None if the records cannot be read one by one.
        self._has_noted = False

    def choose(self) -> None:
        """Make the trainer train only on the records that the task may use.

        Raises:
            ExposureError: Too many would have to be excluded, and the organisation has not agreed.
        """
        context, can = self._context, abilities(self._context.trainer)
        if can.training_digests is None or can.limit_training is None or (digests := can.training_digests()) is None:
            return
        history = self._history()
        self._chosen = read = history.hashes_of(digests)
        try:
            choice = history.allowed(read)
        except DataError:
            self._ask(history.earlier_tasks())
            return
        if not choice.taken.all():
            can.limit_training(choice.taken)
            self._chosen = read.take(choice.taken)
            text = (
                f"{context.task.id} starts from a model on which you have trained before, and uses "
                f"{len(self._chosen):,} of your {len(read):,} records. {choice.why_of_arrays}"
            )
            context.notify(Notice("FL-WARN-EXCLUDED-RECORDS", text))

    def before_sending(self, j: int, examples: int) -> None:
        """Store which records this job trains on, before it sends its first update, which is for model `j`.

        Raises:
            ExposureError: They differ slightly from another task's, and the organisation has not agreed.
        """
        if self._has_noted:
            return
        history = self._history()  # Another task may have begun while this job waited for the others to join.
        if self._chosen is None:
            if j == 1 and (earlier := history.with_nearly(examples)):
                self._ask(earlier)
            history.note(int(examples))
        elif not history.note(self._chosen, compare=True):
            self._ask(history.earlier_tasks())
            history.note(self._chosen)
        self._has_noted = True

    def _ask(self, earlier: str) -> None:
        context, task = self._context, self._context.task.id
        if not context.has_sent():
            self._consent.require_own(
                f"everybody could work out the few records in which your data for {task} differ from those for "
                f"{earlier}, which has trained from the same model",
                "Use the earlier records. Or " + continuation(context.ledger, context.task, restart=True).sentence,
            )

    def _history(self) -> RepeatedRecords:
        """Return the history, for the tasks that may have trained from this task's first model."""
        context = self._context
        task, ledger = context.task, context.ledger.tolerant()
        repeated = set()
        for model in ledger.models_with_digest(task.model.initial):
            head = ledger.head(model.task)
            # A task that was cut short may have had a round from its last model, which a restored ledger has lost.
            if model.j < head.j or head.status != FINISHED:
                repeated.add(model.task)
        if context.has_begun():  # Otherwise, an entry with this ID is from before a restore.
            repeated.discard(task.id)
        return RepeatedRecords(context.private, task.id, repeated)
