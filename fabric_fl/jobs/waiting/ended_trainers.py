"""Trainers whose own program has ended before the task, as a Flower App does that stops early.

Such a job trains no more, but still validates. It leaves a note in its store, so that the others do not wait for its
updates. The note ends only the wait for its writer. A job that has itself ended also counts these notes, and asks to
cancel a task that most trainers have left and that cannot continue.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from contextlib import suppress

from fabric_fl.blobs import BlobStore
from fabric_fl.blobs.notes import NOTE_BYTES, note_name
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.waiting.signs_of_life import INTERVAL_S
from fabric_fl.jobs.watchers.wait_notices import with_names
from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.display_names import called
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.notices import Notice
from fabric_fl.tasks.notices import APP_DIGEST
from fl_chaincode.records import OPEN
from hlf.osutil import scheduler

_ENDED = b"ended".ljust(NOTE_BYTES)
_FIRST_LOOK_S = 1.0
"""Seconds that a round waits before the first look at the notes. Later looks become rarer."""


class EndedTrainers:
    """Notifies the others when this job's pacer has ended, and finds out whose has.

    It does nothing unless a Flower App has created the task. In such a task, a job without the app needs it, too.

    Args:
        context: The job's context.
        store_of: Returns an organisation's blob store, given its MSP ID; None if it is not configured here.
    """

    def __init__(self, context: JobContext, store_of: Callable[[str], BlobStore | None]) -> None:
        self._context, self._member, self._store_of = context, context.organisation, store_of
        self._is_needed = APP_DIGEST in (context.task.config or "")
        self._is_noted: bool | None = None  # what this job's note says; None before it is known
        self._ended: frozenset[str] = frozenset()
        self._announced: set[str] = set()
        self._round, self._opened_at, self._next_look = 0, 0.0, 0.0
        self._looking: threading.Thread | None = None

    def include_all(self, trainers: Collection[str]) -> bool:
        """Return whether there are trainers, and all of them have ended."""
        return bool(trainers) and self._all().issuperset(trainers)

    def observe(self, status: TaskStatus) -> None:
        """Keep this job's note true, read the others' while a round waits, and notify the user of those that ended."""
        if not self._is_needed:
            return
        is_due = self._member.has_pacer_ended and not status.finished
        if is_due != self._is_noted:  # An earlier run may have left a note.
            self._is_noted, note = is_due, self._context.store.note(self._name(self._context.msp_id))
            if is_due:
                note.write(_ENDED)
            else:
                note.delete()
        if status.finished or status.round.status != OPEN:
            return
        self._look(status)
        ended, trainers = self._all(), status.task.trainers
        is_stuck = len(status.round.usable([each for each in trainers if each not in ended])) < status.task.min_updates
        if not self._member.has_pacer_ended:
            for msp_id in sorted(ended - self._announced):
                self._announced.add(msp_id)
                self._announce(msp_id, is_stuck=is_stuck)
        elif is_stuck and 2 * len(ended.intersection(trainers)) > len(trainers):
            self._ask_to_cancel(status)

    def _all(self) -> frozenset[str]:
        return self._ended | {self._context.msp_id} if self._member.has_pacer_ended else self._ended

    def _look(self, status: TaskStatus) -> None:
        """Start reading the notes that matter in the background, if it is time."""
        now = scheduler.monotonic()
        if status.round.number != self._round:
            self._round, self._opened_at, self._next_look = status.round.number, now, now + _FIRST_LOOK_S
            if self._ended:  # One of them may have been started again.
                self._next_look = now
        if now < self._next_look or (self._looking is not None and self._looking.is_alive()):
            return
        self._next_look = now + min(INTERVAL_S, _FIRST_LOOK_S + (now - self._opened_at) / 4)
        asked = status.task.trainers if self._member.has_pacer_ended else (*status.round.selected, *self._ended)
        others = set(asked) - {self._context.msp_id, *status.submitted}
        self._looking = scheduler.start_thread(lambda: self._read(others), "look-for-ends")

    def _read(self, trainers: Collection[str]) -> None:
        stores = {msp_id: store for msp_id in trainers if (store := self._store_of(msp_id)) is not None}
        self._ended = frozenset(each for each, store in stores.items() if store.note(self._name(each)).read() == _ENDED)

    def _announce(self, msp_id: str, *, is_stuck: bool) -> None:
        task = self._context.task.id
        notice = (
            called(msp_id) + f" trains no more, because its program has ended. {task} "
            f"{'cannot continue' if is_stuck else 'continues'} without its updates. To end the task, its creator or a "
            f"quorum of its validators runs `fabric-fl task cancel {task}`"
        )
        self._context.notify(Notice("FL-WARN-TRAINER-ENDED", with_names(notice, self._context.ledger)))

    def _ask_to_cancel(self, status: TaskStatus) -> None:
        me = self._context.msp_id
        if (
            not status.ending
            and me not in status.cancel_wanted_by
            and me in (status.task.sponsor, *status.round.validators)
        ):
            with suppress(LedgerRefused):  # The task has just ended, or this user has no such role.
                self._context.ledger.cancel_task(status.task.id)

    def _name(self, msp_id: str) -> str:
        return note_name(f"{self._context.task.id}/ended", msp_id)
