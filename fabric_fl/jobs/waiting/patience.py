"""Decide when a validator stops waiting for other organisations: at a deadline, or when they fall silent.

A task's `patience_s` is a deadline, unless it has the default value. Then an organisation is waited for while it shows
signs of life: its working job keeps changing a small file in its blob store. In both cases, transfers of files extend
the wait. No wait outlasts `longest_wait_s`, and an organisation that has used it up then gets short waits, until it
acts again. When a wait ends, the caller votes to continue without the organisation.

An outage of the ledger pauses a wait, and the validator's next job goes on with it.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection

from fabric_fl.blobs import BlobStore
from fabric_fl.blobs.progress import SLOWEST_BYTES_PER_S
from fabric_fl.jobs.waiting import signs_of_life
from fabric_fl.jobs.waiting.phase_timer import PhaseTimer
from fabric_fl.jobs.waiting.signs_of_life import Lookout
from fabric_fl.jobs.waiting.stored_waits import StoredWaits, Watched
from fabric_fl.tasks.taskfields import has_deadline
from fl_chaincode.records import Task
from hlf.osutil import scheduler

WORKING_S = 7200.0
"""Seconds for which an organisation that shows signs of life is waited for, if the task has no deadline."""
SILENCE_S = 180.0
"""Seconds without a sign of life after which an organisation counts as switched off."""
_SILENCE_AGAIN_S = 60.0
"""The same for one that has already been waited for in vain. If it is back, it acts or shows a sign by then."""
_CANCELLED_INTERVALS = 1.8
"""A cancelled round waits for so many intervals between two signs of life, in which a job at work gives one."""
_GRACE_S = 30.0
"""Seconds after an outage or a restart in which no wait ends, because the others may just be coming back, too."""
_MOST_RENEWALS = 3
"""How often a stored wait begins again for members that have restarted. After that, they are taken to be in a loop."""


def transfer_allowance_s(task: Task) -> float:
    """Return the seconds that a round's files take on the slowest line: the updates, the model and its state."""
    return (task.k + 3) * task.model.size / SLOWEST_BYTES_PER_S


def longest_wait_s(task: Task) -> float:
    """Return the seconds after which a wait ends, even if the awaited organisations show signs of life."""
    return (task.patience_s if has_deadline(task) else WORKING_S) + transfer_allowance_s(task)


class Patience:
    """The waits of one role of a job. Each is named by a phase, whose first item is the round's number.

    Args:
        task: The job's task.
        store: This organisation's blob store, whose transfers extend the waits.
        lookout: Reads the other organisations' signs of life.
        last_outage: Returns when the ledger's last outage began and ended.
        stored: Keeps the waits for the next job.
    """

    def __init__(
        self,
        task: Task,
        store: BlobStore,
        lookout: Lookout,
        last_outage: Callable[[], tuple[float, float]],
        stored: StoredWaits | None = None,
    ) -> None:
        self._task, self._store, self._lookout = task, store, lookout
        self._last_outage, self._stored = last_outage, stored
        self._timer = PhaseTimer(task.patience_s, lambda: self._turn_at)
        self._turn_at = self._transfer_at = self._outage_ended = self._grace_until = -math.inf
        self._was_taking_turns = False
        earlier = Watched() if stored is None else stored.earlier
        self._renewals = dict(earlier.renewals)
        self._timer.resume(earlier.seconds)
        lookout.recall(earlier.signs)
        self._resumed_grace_until = scheduler.monotonic() + min(_GRACE_S, task.patience_s / 4)

    def has_run_out(self, awaited: Collection[str], *phase: object, stage: object = None) -> bool:
        """Return whether to stop waiting. The wait starts with the first call that names its phase.

        Args:
            awaited: The MSP IDs of the organisations that have yet to act.
            phase: The name of the wait.
            stage: The wait starts again when this takes a value that it has not had before.
        """
        self._pause_for_turns(awaited)
        self._renew_for_restarted(awaited, phase, (*phase, "stage", stage))
        total, waited = self.elapsed(*phase), self.elapsed(*phase, "stage", stage)
        self._save(total)
        now = scheduler.monotonic()
        if now < self._grace_until or (now < self._resumed_grace_until and self._timer.is_resumed(*phase)):
            for msp_id in awaited:  # Keep looking at their signs.
                self._lookout.is_silent(msp_id, now - waited, math.inf)
            return False
        return self._has_run_out(awaited, total, waited)

    def _has_run_out(self, awaited: Collection[str], total: float, waited: float) -> bool:
        if waited >= longest_wait_s(self._task):
            for member in map(self._lookout.member, awaited):
                member.is_overdue = True
            return True
        since = scheduler.monotonic() - waited
        if has_deadline(self._task):
            seconds = float(self._task.patience_s)
            silent = [self._lookout.is_silent(msp_id, since, seconds) for msp_id in awaited]
            return not self._is_transferring(since, seconds) and waited >= seconds and all(silent)
        silent = [self._is_switched_off(msp_id, since, total) for msp_id in awaited]
        is_over = all(silent) if awaited else waited >= self._task.patience_s
        if self._is_transferring(since, _SILENCE_AGAIN_S) or not is_over:
            return False
        for member in map(self._lookout.member, awaited):
            member.silent_after = member.sign
        return True

    def is_at_work(self, awaited: Collection[str], *phase: object) -> bool:
        """Return whether one of these organisations is showing signs of life now, in a task without a deadline.

        Use it for a wait that the round can do without: silence ends it at once.
        """
        waited, seconds = self.elapsed(*phase), 3 * signs_of_life.INTERVAL_S
        if has_deadline(self._task) or waited >= longest_wait_s(self._task):
            return False
        since = scheduler.monotonic() - waited - seconds  # Only a look during this wait can show silence.
        unhung = [msp_id for msp_id in awaited if not self._lookout.member(msp_id).is_hung]
        silent = [self._lookout.is_silent(msp_id, since, seconds) for msp_id in unhung]
        return not all(silent)

    def has_none_at_work(self, awaited: Collection[str], *phase: object) -> bool:
        """Return whether none of these organisations has shown a sign of life lately, which ends a cancelled round.

        In a task with a deadline, training gives no signs, so only the deadline ends the wait.
        """
        if has_deadline(self._task):
            return False
        since, seconds = scheduler.monotonic() - self.elapsed(*phase), _CANCELLED_INTERVALS * signs_of_life.INTERVAL_S
        for msp_id in awaited:  # Look at once, or an old sign would count as one from the first regular look.
            self._lookout.is_silent(msp_id, since, 0.0)
        silent = [self._lookout.is_silent(msp_id, since, seconds) for msp_id in awaited]
        return all(silent) and not self._was_taking_turns

    def note_transfer(self) -> None:
        """Record that an awaited file has arrived."""
        self._transfer_at = scheduler.monotonic()

    def elapsed(self, *phase: object) -> float:
        """Return the seconds since the first call that named the phase, without outages of the ledger."""
        began, ended = self._last_outage()
        if ended > self._outage_ended:
            began, self._outage_ended = max(began, self._outage_ended), ended
            self._timer.pause(began, ended)
            self._lookout.pause(began, ended)
            self._grace_until = ended + min(_GRACE_S, self._task.patience_s / 2)
        return self._timer.elapsed(*phase)

    def reset(self, but: Collection[object] = ()) -> None:
        """Forget all waits except those of the rounds in `but`."""
        self._timer.reset(but)

    def _renew_for_restarted(self, awaited: Collection[str], *phases: tuple[object, ...]) -> None:
        """Drop an earlier job's seconds from a wait if an awaited member has had to begin its work again, too."""
        name = repr(phases[0])
        if not self._timer.is_resumed(*phases[0]) or self._renewals.get(name, 0) >= _MOST_RENEWALS:
            return
        if any(self._lookout.member(msp_id).has_begun_anew for msp_id in awaited):
            self._renewals[name] = self._renewals.get(name, 0) + 1
            self._timer.renew(*phases)

    def _save(self, waited_s: float) -> None:
        if self._stored is not None and self._stored.is_due(waited_s, signs_of_life.interval_s(self._task) / 2):
            seconds = self._timer.durations()
            renewals = {name: count for name, count in self._renewals.items() if name in seconds}
            self._stored.save(Watched(seconds, renewals, self._lookout.silences()))

    def _is_switched_off(self, msp_id: str, since: float, total_s: float) -> bool:
        member = self._lookout.member(msp_id)
        is_silent = self._lookout.is_silent(msp_id, since, _SILENCE_AGAIN_S if member.has_stayed_silent else SILENCE_S)
        if member.is_hung and scheduler.monotonic() - since >= _SILENCE_AGAIN_S:
            return True
        # Earlier releases give no signs of life, so an organisation without any gets the whole `patience_s`.
        return is_silent and (member.sign is not None or total_s >= self._task.patience_s)

    def _is_transferring(self, since: float, seconds: float) -> bool:
        downloads = self._store.downloads()
        # Trainers may be waiting for the model that is being uploaded. Without a deadline, they show that themselves.
        is_uploading = has_deadline(self._task) and bool(self._store.uploads())
        if is_uploading or any(download.done > download.resumed_from for download in downloads):
            self.note_transfer()
        # Drivers report bytes in large parts, so a download that began in time may run until its own timeout.
        began_in_time = any(download.started_at < max(since, self._transfer_at) + seconds for download in downloads)
        return began_in_time or scheduler.monotonic() - self._transfer_at < seconds

    def _pause_for_turns(self, awaited: Collection[str]) -> None:
        """Start all waits again while an awaited organisation queues to train in this process, as in a simulation."""
        is_taking_turns = any(map(self._lookout.is_taking_turns, awaited))
        if is_taking_turns or self._was_taking_turns:  # Its turn may have lasted until a moment ago.
            self._turn_at = scheduler.monotonic()
        self._was_taking_turns = is_taking_turns
