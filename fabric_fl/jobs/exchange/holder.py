"""A trainer's part in the score exchange: begin it in each round, and end it once no validator needs it any more."""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Self

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation import UpdateInput
from fabric_fl.aggregation.inputs import bits_of
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.wide import WideTensors
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.exchange.answering import Answering, Parts
from fabric_fl.jobs.exchange.journal import ExchangeJournal
from fabric_fl.jobs.exchange.shared_lock import one_at_a_time
from fabric_fl.jobs.exchange.stores import RoundStores, delete_messages
from fabric_fl.jobs.roles.masked_trainer import MaskedRole
from fabric_fl.ledger.status import Revealed, TaskStatus, reveals_of
from fabric_fl.notices import WarningError
from fabric_fl.scoring.exchange.integers import GroupIntegers
from fabric_fl.scoring.exchange.protocol import Holder, SealedRound
from fabric_fl.scoring.exchange.sketch import WIDTH, Sketcher
from fl_chaincode.records import Attestation, Round
from fl_chaincode.training.quorum import current_attestations
from hlf.osutil import scheduler

_LAST_STEP_S = 20.0
"""Seconds for which a job that ends waits for its threads, and so for its messages to be deleted."""

_log = logging.getLogger(__name__)


class HolderRole:
    """Shares this organisation's sketches and answers probes in the background, during a `with` block.

    Args:
        context: The job's context.
        masked: The role that has the organisation's masking key; None if the task is not masked.

    Attributes:
        is_needed: Whether a validator may still need this organisation's messages, as of the last status.
    """

    def __init__(self, context: JobContext, masked: MaskedRole | None) -> None:
        self._context, self._masked = context, masked if context.task.scoring.exchange else None
        self.journal = ExchangeJournal(context.private / context.task.id)
        self.is_needed = False
        self._rounds: dict[int, Answering] = {}
        self._stored = self.journal.rounds()  # the rounds whose messages are still to be deleted
        self._threads: list[threading.Thread] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End all threads. The messages that may still be needed stay, for the next job."""
        for answering in self._rounds.values():
            answering.end()
        deadline = scheduler.monotonic() + _LAST_STEP_S
        for thread in (*(answering.thread for answering in self._rounds.values()), *self._threads):
            thread.join(max(0.0, deadline - scheduler.monotonic()))

    def observe(self, status: TaskStatus) -> None:
        """Begin the exchange of each round that needs it, and delete the messages of those that are over."""
        if self._masked is None:
            return
        needed = {round_.number: (round_, probers) for round_, probers in self._needed(status)}
        for number, (round_, probers) in needed.items():
            if (answering := self._rounds.get(number)) is None:
                self._begin(self._masked, round_, probers, status.reveals if round_ is status.round else None)
            elif answering.probers != probers:
                answering.probers = probers
                answering.wake()
        self.is_needed = bool(needed.keys() & self._rounds.keys())
        for number in sorted(self._stored - needed.keys()):
            if number < status.round.number or status.finished:  # A peer that lags shows an earlier round.
                self._end(number)

    def answering(self, number: int) -> Answering | None:
        """Return this organisation's exchange in a round; None if it takes no part in it."""
        return self._rounds.get(number)

    def integers(self, round_: Round, member: str, weight: int) -> GroupIntegers:
        """Return the reader of the integers of a member's group in a round, given the sum of the group's weights."""
        task = self._context.task
        wide = WideTensors(task.quantisation.wide, self._context.models.layout(round_.j - 1))
        return GroupIntegers(weight, task.quantisation.bound, bits_of(task, round_, member), wide)

    def _needed(self, status: TaskStatus) -> Iterator[tuple[Round, frozenset[str]]]:
        """Yield each round in which this holder's messages may be needed, with the probers that have not attested."""
        rounds: list[tuple[Round, Mapping[str, Attestation]]]
        rounds = [(unsettled.round, unsettled.attestations) for unsettled in status.unsettled]
        rounds += [(status.round, status.attestations)] if status.sealed and not status.round.final else []
        for round_, attestations in rounds:
            holders = round_.usable(round_.set or ())
            attested = (attestation.organisation for attestation in current_attestations(round_, attestations))
            probers = frozenset(round_.validators).intersection(round_.included or holders).difference(attested)
            if self._context.msp_id in holders and (probers or not round_.final):
                yield round_, probers

    def _begin(
        self, masked: MaskedRole, round_: Round, probers: frozenset[str], reveals: Mapping[str, Revealed] | None
    ) -> None:
        """Start a round's thread, if this organisation has handed over its update and has its key."""
        if self._context.journal.update_path(round_.number).exists():
            return
        try:
            parts = self._parts(
                masked, round_, reveals or reveals_of(self._context.ledger.updates(round_.task, round_.number))
            )
        except WarningError:
            raise
        except Exception as error:  # noqa: BLE001 -- No error of the exchange may end a job. The next status tries again.
            _log.info("%s cannot exchange scores of round %d: %r", self._context.msp_id, round_.number, error)
            return
        if parts is not None:
            self._stored.add(round_.number)
            self._rounds[round_.number] = Answering(parts, probers)

    def _parts(self, masked: MaskedRole, round_: Round, reveals: Mapping[str, Revealed]) -> Parts | None:
        """Read all that the round's thread needs from the ledger; None if the masking key is not here."""
        context, masking = self._context, masked.members()
        if masking is None:
            return None
        layout, opened = context.models.layout(round_.j - 1), masked.opened(round_.number)
        digests = {holder: reveals[holder].digest for holder in round_.usable(round_.set or ())}
        sealed = SealedRound(
            round_.task, round_.number, round_.j, opened, digests, round_.validators, min(WIDTH, layout.size)
        )
        stores = RoundStores(sealed, context.store, context.reader, self.journal)
        holder = Holder(context.msp_id, masking.key, masked.all_keys(masking), sealed, stores, self.journal.may_answer)
        sketcher = Sketcher(sealed.seed, layout, context.statistics_in(layout.names))
        integers = self.integers(
            round_, context.msp_id, sum(member.num_examples for member in masking.members.values())
        )
        mask = masked.pair_mask(masking, round_.number, opened)
        sketch_own = partial(self._sketch_own, round_.number, reveals[context.msp_id], sketcher, integers, mask)
        return Parts(holder, stores, sketcher, sketch_own, context.organisation.exchanging)

    def _sketch_own(
        self, number: int, sent: Revealed, sketcher: Sketcher, integers: GroupIntegers, mask: PairMask
    ) -> npt.NDArray[np.int64]:
        """Return the sketch of this organisation's update, which it gets by unmasking the file that it has sent."""
        context = self._context
        entry, path = context.journal.update(number), context.journal.masked_path(number)
        if entry is None or entry.digest != sent.digest or not path.exists():
            path = context.store.path(sent.digest, sent.size)
        update = UpdateInput(context.msp_id, path, sent.digest, sent.size, sent.num_examples)
        return sketcher.of_integers(integers.read([update], mask))

    def _end(self, number: int) -> None:
        """End a round's thread, and then delete its messages, without waiting for either."""
        answering = self._rounds.pop(number, None)
        self._stored.remove(number)

        def finish() -> None:
            if answering is not None:
                answering.end()
                answering.thread.join()
            with one_at_a_time(self._context.organisation.exchanging):
                delete_messages(number, self._context.store, self.journal)

        self._threads = [thread for thread in self._threads if thread.is_alive()]
        self._threads.append(scheduler.start_thread(finish, "score-exchange-end"))
