"""Tell the user which training rounds their organisation missed because of an outage."""

from __future__ import annotations

from fabric_fl.jobs.context import JobContext
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.tasks.taskgroup import name_of
from fl_chaincode.records import COMMITTED


class MissedRounds:
    """Notifies the user of rounds that were committed without this organisation during a ledger or store outage."""

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._outage_ended = context.outage_ended()
        self._last_round: int | None = None
        self._watched: set[int] = set()

    def note_store_outage(self) -> None:
        """Note that a blob store was unavailable in the current round, to report later if that round was missed."""
        if self._last_round is not None:
            self._watched.add(self._last_round)

    def observe(self, status: TaskStatus) -> None:
        """Track the rounds that ran during an outage, and notify the user of each one that this organisation missed.

        A round is reported once its payments are known or the task has ended.
        """
        number, ended = status.round.number, self._context.outage_ended()
        if ended != self._outage_ended:
            self._watched.update(range(self._last_round or number, number + 1))
        self._outage_ended, self._last_round = ended, number
        for watched in sorted(self._watched):
            is_settled = watched not in status.head.unsettled
            if status.finished or (watched < number and is_settled):
                if notice := self._missed_round_notice(watched):
                    self._context.notify(notice)
                self._watched.remove(watched)

    def _missed_round_notice(self, number: int) -> str:
        """Return a message that a round lacks this organisation's update or validation; "" if nothing was missed."""
        context, me = self._context, self._context.msp_id
        round_ = context.ledger.round(context.task.id, number)
        if round_.status != COMMITTED:
            return ""
        model, is_checking_paid = (
            context.models.record(round_.j),
            context.task.budget and context.task.scoring.checking_percent,
        )
        lost = f"{name_of(context.task)}: an outage has cost you round {number}. Model {model.j} lacks your"
        if me in round_.selected and me not in (*model.included, *model.refused):
            lost += " update"
        elif is_checking_paid and me in round_.validators and me not in model.attested_by:
            return f"{lost} check, so you are not paid for checking in that round."
        else:
            return ""
        if not context.task.budget:
            return f"{lost}."
        settlement = context.ledger.find_settlement(context.task.id, number)
        if settlement is None:
            return f"{lost}, so you are not paid for training in that round."
        paid = settlement.payments
        mean = sum(paid.get(trainer, 0) for trainer in model.included) // len(model.included)
        return f"{lost}. That round paid you {paid.get(me, 0):,} tokens, and those who trained {mean:,} on average."
