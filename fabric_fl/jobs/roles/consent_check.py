"""Send no update that would reveal a member's own, unless that member has agreed on the ledger."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress

from fabric_fl._util.waivers import REVEALED_UPDATE, how_to_waive, waived
from fabric_fl.disclosure.records.populations import Patients
from fabric_fl.disclosure.sums.consent import (
    consent_command,
    consents,
    has_consented,
    members_of,
    plain_senders,
    sentences,
)
from fabric_fl.disclosure.sums.differencing import ExposedUpdate, ExposureError
from fabric_fl.disclosure.sums.masked_weights import MaskedTasks, is_analysis, is_compared
from fabric_fl.disclosure.sums.populations import population_in
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.watchers.wait_notices import with_names
from fabric_fl.learning.no_data import NoData
from fabric_fl.ledger.display_names import all_of
from fabric_fl.ledger.older_contracts import ContractTooOldError
from fabric_fl.ledger.sent_updates import has_update
from fabric_fl.notices import Notice, warn
from fabric_fl.notices.codes import WAITING
from fabric_fl.reporting.ways_on import continuation
from fl_chaincode.records import Join

logger = logging.getLogger(__name__)


class ConsentCheck:
    """The check, before a trainer's first update, that each member whose update the task could reveal has agreed.

    A training task is checked when all have joined, because only then are their weights known. This organisation's
    consent comes from the job's option `accept`. The job waits for that of another trainer, and stops without that of a
    member that does not train. A simulation compares only analyses, and there `accept` speaks for all.
    """

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._has_passed = self._has_announced = False
        self._awaited: tuple[str, ...] = ()
        self._answers: object = None  # what the ledger had when the job last found that it must wait

    def require_own(self, risk: str, remedy: str) -> None:
        """Record on the ledger that this organisation accepts a risk to its own update, or raise ExposureError.

        A consent holds for the whole task, so nothing happens if the ledger has it already.

        Args:
            risk: What the task would reveal, as a sentence without its full stop.
            remedy: The ways on that need no consent, in whole sentences.
        """
        context, ledger = self._context, self._context.ledger
        if has_consented(ledger, context.task.id, context.msp_id):
            return
        if REVEALED_UPDATE not in waived(context.options.accept):
            remedy = f"Nothing was sent. {remedy} To agree, pass {how_to_waive(REVEALED_UPDATE)}."
            raise ExposureError(with_names(risk, ledger), remedy=with_names(remedy, ledger))
        self._record_consent()
        text = f"Your organisation takes part in {context.task.id}, although " + risk
        warn(logger, "FL-WARN-REVEALED-UPDATE", "%s", with_names(text, ledger))

    def before_joining(self) -> None:
        """Raise ExposureError if an analysis lacks a consent for which it would be useless to wait."""
        if is_analysis(self._context.task) and self._context.task.masking is not None:
            self._trainers_to_ask()

    def announce_plain_update(self) -> None:
        """Record this trainer's consent in a plain task that follows a masked one, and has no joins to show it."""
        context, task = self._context, self._context.task
        if self._has_announced or task.joined or context.msp_id not in task.trainers:
            return
        is_due = self._is_compared() and not isinstance(context.participation.trainer, NoData)
        if is_due and MaskedTasks.begun(context.ledger).follows_masked_task(task):
            self._record_consent()
        self._has_announced = True

    def allows_update(self) -> bool:
        """Return whether the job may send updates; False while another trainer has yet to agree.

        Raises:
            ExposureError: This organisation has not agreed, or a member that does not train has not.
        """
        if self._has_passed:
            return True
        context, task = self._context, self._context.task
        if self._awaited and self._answers == self._read_answers():
            return False
        before, self._awaited = self._awaited, ()
        if self._is_compared() and not context.has_sent():
            self._answers = self._read_answers(before)
            self._awaited = self._trainers_to_ask()
        if self._awaited and self._awaited != before:
            text = f"{task.id} could reveal the update of " + all_of(self._awaited) + ", and waits for their consent"
            context.notify(Notice(WAITING, with_names(text, context.ledger)))
        self._has_passed = not self._awaited
        return self._has_passed

    def _is_compared(self) -> bool:
        context = self._context
        return is_compared(context.ledger, context.task, compares_training=not context.organisation.is_simulated)

    def _read_answers(self, awaited: Sequence[str] | None = None) -> object:
        """Return whatever on the ledger can end a wait for these trainers, by default for those awaited now."""
        ledger, task = self._context.ledger, self._context.task.id
        awaited = self._awaited if awaited is None else awaited
        sent = [(member, has_update(ledger, task, member), consents(ledger, participant=member)) for member in awaited]
        return sent, tuple(ledger.records(Join, {"task": task})) if awaited else ()

    def _trainers_to_ask(self) -> tuple[str, ...]:
        """Return the other trainers whose consent is missing, and raise ExposureError for any other missing one."""
        context, task, me = self._context, self._context.task, self._context.msp_id
        same_populations = Patients.as_answered(population_in(task), context.private).same_populations
        others = MaskedTasks.begun(context.ledger, same_populations)
        senders = None
        if task.masking is None:
            self.announce_plain_update()
            senders = plain_senders(context.ledger, task) | {me}
        shown = others.without_consent(task, senders)
        if context.organisation.is_simulated and REVEALED_UPDATE in waived(context.options.accept):
            shown = tuple(case for case in shown if case.member == me)
        asked = set(task.trainers)
        if shown and same_populations:  # The others may not know that two populations are the same people.
            asked &= {me, *members_of(MaskedTasks.begun(context.ledger).exposed(task))}
        if unasked := [case for case in shown if case.member not in asked]:
            self._refuse(unasked, others)
        if own := [case for case in shown if case.member == me]:
            self.require_own(sentences(own), self._way_without_consent(others, own))
        # A trainer that has sent an update has passed this check, perhaps on a contract that records no consent.
        awaited = [each for each in members_of(shown) if each != me and not has_update(context.ledger, task.id, each)]
        for case in () if awaited else others.approximately_exposed(task):
            if case.member == me:
                warn(
                    logger, "FL-WARN-REVEALED-UPDATE", "%s", with_names(f"{task.id}: " + case.sentence, context.ledger)
                )
        return tuple(awaited)

    def _refuse(self, cases: Sequence[ExposedUpdate], others: MaskedTasks) -> None:
        ledger, command = self._context.ledger, consent_command(self._context.task.id)
        remedy = "Nothing was sent. Only " + all_of(members_of(cases)) + f" can agree to that, with `{command}`. "
        remedy += self._way_without_consent(others, cases)
        raise ExposureError(with_names(sentences(cases), ledger), remedy=with_names(remedy, ledger))

    def _way_without_consent(self, others: MaskedTasks, cases: Sequence[ExposedUpdate]) -> str:
        task = self._context.task
        if is_analysis(task):
            return others.safe_trainers_hint(task, tuple(cases))
        return "Without any consent, " + continuation(self._context.ledger, task, restart=True).sentence

    def _record_consent(self) -> None:
        with suppress(ContractTooOldError):
            self._context.ledger.consent(self._context.task.id)
