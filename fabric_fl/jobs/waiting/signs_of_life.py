"""Signs of life: a working job keeps changing a note in its own blob store, and validators that wait for it look there.

A note holds random bytes, whose first half stays the same during one step. So it reveals only that the job is at work,
whether it has begun another step, and whether it asks for a second job (`second_job.py`).
A reader compares it with what it read before, so the organisations' clocks need not agree.
All requests run in background threads.
"""

from __future__ import annotations

import math
import secrets
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from types import TracebackType
from typing import Self

from fabric_fl.blobs import BlobStore
from fabric_fl.blobs.notes import NOTE_BYTES, Note, note_name
from fabric_fl.jobs.failed_attempts import FailedAttempts
from fabric_fl.jobs.second_job import QUESTION, SecondJobWatch
from fabric_fl.learning.seeding import GLOBAL_RNG_LOCK
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.tasks.taskfields import has_deadline
from fl_chaincode.records import SETTLE, Task
from hlf.osutil import scheduler
from hlf.osutil.polling import poll_until

INTERVAL_S = 10.0
"""Seconds between two signs of a working job, and between two looks at them."""
_FIRST_SIGN_S = 1.0
"""Seconds after which a job writes its first sign of life. A job that ends sooner writes none."""
_LONGEST_RETRY_S = 30.0
"""The most seconds that a failed step counts for, so that later work gives signs before others stop waiting."""
_AGAIN_S = 60.0
"""Seconds between two checks for the first sign of an organisation that is not being waited for."""
_ANSWER_S = 0.1
"""Seconds for which the job's loop waits for a store's response, if that could end a wait."""
_RECENT = 2.5
"""An organisation without a sign in so many intervals is not at work at the moment."""
_HALF = NOTE_BYTES // 2
"""The length of a sign's first part, which stands for the job's step, and of its second, which always changes."""

_running: set[SignOfLife] = set()
"""The jobs of this process."""


def interval_s(task: Task) -> float:
    """Return the seconds between two signs of life, of which several must fit into the task's `patience_s`."""
    return min(INTERVAL_S, task.patience_s / 4)


class SignOfLife:
    """Shows the other organisations that this job is at work, during a `with` block.

    A job that only waits shows no signs, so nobody waits for a job that cannot do its part. In a task with a deadline,
    only transfers count as work. After several jobs have failed at some work, the next shows none until it is further.

    Args:
        task: The job's task.
        msp_id: The job's organisation.
        store: That organisation's blob store.
        attempts: The job's attempts at training, aggregation and scoring.
        awaits_ledger: Returns whether the job's last call of the contract is still unanswered, which is no work.

    Attributes:
        second_job: Notices if another job of the organisation gives signs, too.
    """

    def __init__(
        self,
        task: Task,
        msp_id: str,
        store: BlobStore,
        attempts: FailedAttempts,
        awaits_ledger: Callable[[], bool] = lambda: False,
    ) -> None:
        self._attempts, self._awaits_ledger = attempts, awaits_ledger
        self._name, self._store = note_name(task.id, msp_id), store
        self._note = store.note(self._name)
        self._interval_s, self._has_deadline = interval_s(task), has_deadline(task)
        self.second_job = SecondJobWatch(self._note, self._interval_s)
        self._is_sign_due = False
        self._answers = self._has_deadline and task.masking is not None  # to a second job, which may lack the key
        self._step_since = math.inf
        self._step_mark = _random_half()
        self._failed_after_s = 0.0  # how long the last step took, if it failed
        self._has_worked = False
        self._may_exist = not self._has_deadline  # An earlier run may have left the note.
        self._closed = scheduler.event()

    def __enter__(self) -> Self:
        _running.add(self)
        self._thread = scheduler.start_thread(self._show, "signs-of-life")
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._closed.set()
        _running.discard(self)

    @contextmanager
    def step(self, *, keeps_mark: bool = False) -> Iterator[None]:
        """Count the `with` block as work if it lasts, and lasts clearly longer than a step that has just failed.

        A job that retries a store which it cannot reach is thus not taken for one at work.

        Args:
            keeps_mark: Whether the others are to see no new step. Training in the background spans many steps, and
                they could otherwise not tell when a hung job has been started again.
        """
        self._step_since = scheduler.monotonic()
        if not keeps_mark:
            self._step_mark = _random_half()
        try:
            yield
        except Exception:
            self._failed_after_s = min(scheduler.monotonic() - self._step_since, _LONGEST_RETRY_S)
            raise
        else:
            self._failed_after_s = 0.0
        finally:
            self._step_since = math.inf

    def note_work(self) -> None:
        """Record that the job has done something, however quickly."""
        self._has_worked = True

    def give_one(self) -> None:
        """Give one sign soon, also without work and in a task with a deadline."""
        self._is_sign_due = True

    def is_alone(self) -> bool:
        """Return whether no other job of the organisation is at work. With a deadline, it must be asked."""
        return self.second_job.is_alone(awaits_answer=self._answers)

    def remove(self) -> None:
        """Show no more signs, and delete the note. Call it when the task has ended."""
        self._closed.set()
        self._thread.join()
        if self._may_exist:
            self._note.delete()

    def is_in_step(self, name: str, store: BlobStore) -> bool:
        """Return whether this job writes the note `name` in `store`, and is taking a step."""
        return self._step_since < math.inf and name == self._name and store.is_same(self._store)

    def _is_waiting(self) -> bool:
        """Return whether the job only waits for the ledger, or for stores that hang or cannot be reached."""
        return self._awaits_ledger() or self._store.is_stalled()

    def _show(self) -> None:
        """Change the note after each interval in which the job has worked, until the job ends."""
        pause, is_first = min(_FIRST_SIGN_S, self._interval_s), not self._has_deadline
        while not self._closed.wait(pause):
            pause, has_worked, self._has_worked = self._interval_s, self._has_worked, False
            # The task's first sign tells the others that this version gives signs. A further start is no work.
            has_worked = has_worked or (is_first and self.second_job.look() is None)
            is_first = False
            if self._answers:
                self.second_job.look()
                self._is_sign_due |= self.second_job.is_sign_due
            if self._attempts.is_failing and not self._has_deadline:
                continue
            long_ago = scheduler.monotonic() - self._interval_s / 3
            is_transferring = any(transfer.started_at < long_ago for transfer in self._store.live_transfers())
            # A step counts as work after a third of an interval, plus 1.5 times the length of a step that just failed.
            is_in_long_step = self._step_since < long_ago - 1.5 * self._failed_after_s and not self._is_waiting()
            is_computing = self._attempts.began_at < long_ago
            is_due, self._is_sign_due = self._is_sign_due or is_transferring, False
            if is_due or (not self._has_deadline and (has_worked or is_in_long_step or is_computing)):
                self._may_exist = True
                self.second_job.write(self._next_sign())

    def _next_sign(self) -> bytes:
        sign = self._step_mark + _random_half()
        return sign[:-1] + QUESTION if self._answers and not self.second_job.has_found else sign


def _random_half() -> bytes:
    return secrets.token_hex(_HALF // 2).encode()


class WatchedMember:
    """What this job has seen of one organisation's signs of life. Times are values of `scheduler.monotonic`.

    Attributes:
        sign: The newest sign; None if there has been none, as with a version that gives no signs.
        seen_at: When that sign was first read.
        asked_at: When the last look began.
        checked_at: When the last finished look began.
        silent_after: The last sign before a wait for this organisation ended in silence; None if none has.
        is_overdue: Whether it has used up the longest wait, and has not acted on the ledger or ended its step since.
        is_hung: Whether the round has also gone on without it. Until then, all may just need that long.
        recalled: The newest sign that each role of an earlier job has seen, and for how many seconds it has stayed.
    """

    def __init__(self) -> None:
        self.sign: bytes | None = None
        self.silent_after: bytes | None = None
        self.recalled: dict[bytes, float] = {}
        self.seen_at = self.checked_at = self.asked_at = -math.inf
        self.is_overdue = self.is_hung = False
        self._is_in_one_step = False  # whether the last two signs came from the same step
        self._looking: threading.Thread | None = None

    @property
    def has_stayed_silent(self) -> bool:
        """Whether the organisation was waited for in vain, and has shown no sign since."""
        return self.sign is not None and self.sign == self.silent_after

    @property
    def has_begun_anew(self) -> bool:
        """Whether the organisation is in another step than an earlier job has last seen, as after its own restart."""
        return self.sign is not None and all(self.sign[:_HALF] != sign[:_HALF] for sign in self.recalled)

    def look(self, note: Note | None, wait_s: float = 0.0) -> None:
        """Start reading the note, unless a look is under way, and wait up to `wait_s` seconds for the answer."""
        if self._looking is None or not self._looking.is_alive():
            self.asked_at = scheduler.monotonic()
            self._looking = scheduler.start_thread(lambda: self._read(note), "look-for-life")
            self._looking.join(wait_s)

    def _read(self, note: Note | None) -> None:
        """Read the note, and record whether it has changed."""
        sign = None if note is None else note.read()
        if sign is not None and sign != self.sign:
            is_same_step = self.sign is not None and sign[:_HALF] == self.sign[:_HALF]
            # A job that was started again needs the long wait for its first update, before it can act on the ledger.
            if self._is_in_one_step and not is_same_step:
                self.is_overdue = self.is_hung = False
            self._is_in_one_step = is_same_step
            self.sign, self.seen_at = sign, scheduler.monotonic() - self.recalled.get(sign, 0.0)
        self.checked_at = self.asked_at


class Lookout:
    """Reads the signs of life of the organisations for which a job waits. All roles of a job share one lookout.

    Args:
        task: The job's task.
        store_of: Returns an organisation's blob store, given its MSP ID; None if it is not configured here.
    """

    def __init__(self, task: Task, store_of: Callable[[str], BlobStore | None]) -> None:
        self._task, self._store_of = task, store_of
        self._interval_s = interval_s(task)
        self._members: dict[str, WatchedMember] = {}
        self._began_at = scheduler.monotonic()
        self._acts: set[tuple[str, int, str]] = set()
        self._paused_until = -math.inf
        self._phase = (0, "")  # the number and status of the round in the last status

    def member(self, msp_id: str) -> WatchedMember:
        """Return what has been seen of an organisation so far."""
        return self._members.setdefault(msp_id, WatchedMember())

    def silences(self) -> dict[str, tuple[str, float]]:
        """Return each organisation's newest sign as hex digits, and for how many seconds it was seen to stay."""
        members = tuple(self._members.items())
        return {
            name: (each.sign.hex(), max(0.0, each.checked_at - each.seen_at)) for name, each in members if each.sign
        }

    def recall(self, silences: Mapping[str, tuple[str, float]]) -> None:
        """Go on from the `silences` of an earlier job. A sign that has changed since then ends the silence."""
        for msp_id, (digits, seconds) in silences.items():
            member, sign = self.member(msp_id), bytes.fromhex(digits)
            member.recalled[sign] = max(seconds, member.recalled.get(sign, 0.0))
            member.sign = max(member.recalled, key=member.recalled.__getitem__)  # until the first look
            member.seen_at = scheduler.monotonic() - member.recalled[member.sign]

    def pause(self, began: float, ended: float) -> None:
        """Do not count this time as silence, because nobody could work during an outage of the ledger."""
        began, self._paused_until = max(began, self._paused_until), max(ended, self._paused_until)
        for member in tuple(self._members.values()):
            if member.sign is not None and member.seen_at < ended:
                member.seen_at += max(0.0, ended - max(began, member.seen_at))

    def observe(self, status: TaskStatus) -> None:
        """Note who has acted on the ledger since the last status, and which overdue ones the round has left behind."""
        acts, phase = set(_acts_in(status)), (status.round.number, status.round.status)
        for msp_id, _, _ in acts - self._acts:
            member = self.member(msp_id)
            member.is_overdue = member.is_hung = False
        if phase != self._phase:
            for member in self._members.values():
                member.is_hung = member.is_overdue
        self._acts, self._phase = acts, phase

    def look_for_first_signs(self) -> None:
        """Find out in the background which organisations give signs, while their stores still answer.

        Otherwise, an organisation that is switched off together with its web server would be mistaken for one whose
        release of fabric-fl gives no signs.
        """
        now = scheduler.monotonic()
        if has_deadline(self._task) or now - self._began_at < self._interval_s:
            return
        for msp_id in sorted({*self._task.trainers, *self._task.validators}):
            if (member := self.member(msp_id)).sign is None and now - member.asked_at >= _AGAIN_S:
                member.look(self._note_of(msp_id))

    def is_silent(self, msp_id: str, since: float, seconds: float) -> bool:
        """Return whether an organisation has shown no sign for `seconds`, counted from the time `since` or later.

        Only a look at its store after those seconds proves that, because this job may have been too busy to look. A
        wait that is shorter than the interval between two signs causes no request.
        """
        member, now = self.member(msp_id), scheduler.monotonic()
        if member.asked_at < max(since, member.seen_at) + seconds <= now:
            member.look(self._note_of(msp_id), _ANSWER_S)
        elif now - max(since, member.asked_at) >= self._interval_s:
            member.look(self._note_of(msp_id))
        return member.checked_at >= max(since, member.seen_at) + seconds

    def is_any_at_work(self, organisations: Iterable[str], since: float) -> bool | None:
        """Return whether one of these organisations has given a sign lately, or has not been watched for long enough.

        Return None if they are silent, but their training would give no signs either.
        """
        members = list(organisations)
        if has_deadline(self._task):
            return None
        silent = [self.is_silent(msp_id, since, _RECENT * INTERVAL_S) for msp_id in members]
        if not all(silent):
            return True
        return None if any(self.member(msp_id).sign is None for msp_id in members) else False

    def is_taking_turns(self, msp_id: str) -> bool:
        """Return whether an organisation runs in this process, and is training or waiting for its turn to train."""
        if GLOBAL_RNG_LOCK.acquire(blocking=False):  # Organisations hold this lock while they train or evaluate.
            GLOBAL_RNG_LOCK.release()
            return False
        store, name = self._store_of(msp_id), note_name(self._task.id, msp_id)
        return store is not None and any(job.is_in_step(name, store) for job in tuple(_running))

    def _note_of(self, msp_id: str) -> Note | None:
        """Return the note with an organisation's signs; None if its store is not configured here."""
        store = self._store_of(msp_id)
        return None if store is None else store.note(note_name(self._task.id, msp_id))


def watch_for_work(task: Task, stores: Mapping[str, BlobStore]) -> bool:
    """Return whether one of these organisations, given by MSP ID, gives a new sign of life while this call waits."""
    notes = [store.note(note_name(task.id, msp_id)) for msp_id, store in stores.items()]
    signs = [(note, sign) for note in notes if (sign := note.read()) is not None]

    def has_changed() -> bool:
        return any(note.read() not in (None, sign) for note, sign in signs)

    return bool(signs) and poll_until(has_changed, INTERVAL_S / 10, 1.5 * INTERVAL_S)


def _acts_in(status: TaskStatus) -> Iterator[tuple[str, int, str]]:
    """Yield (organisation, round, kind) for each transaction that a task's status shows."""
    number = status.round.number
    acts: list[tuple[Iterable[str], int, str]] = [
        (status.submitted, number, "update"),
        (status.reveals, number, "reveal"),
        (status.attestations, number, "attestation"),
        *((voters, number, kind) for kind, attempts in status.votes.items() for voters in attempts.values()),
    ]
    for past in status.unsettled:
        number = past.round.number
        acts += [(past.attestations, number, "attestation"), (past.openings, number, "scores")]
        acts.append((past.settle_votes, number, SETTLE))
    for organisations, number, kind in acts:
        yield from ((msp_id, number, kind) for msp_id in organisations)
