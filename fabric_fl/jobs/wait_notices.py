"""Whom a running job waits for, and whose work could not be used, told to the people who have started it."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable

from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import called, joined, named
from fabric_fl.ledger.refusals import Refusal, last_refusals
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.ledger.waiting import NewPatients, Standstill, Stopped, Wait, stopped, waits
from fabric_fl.tasks.taskgroup import name_of

Listener = Callable[[str], None]
"""Is given a sentence such as "heart waits for Hospital 2 (Org2MSP) to join"."""

_SOON_S = 5.0
"""Within a round everybody waits for others all the time: only what lasts so long is worth a line."""
_CHECK_S = 30.0
"""Seconds between two checks whether the task needs an organisation that has left."""


class Waiting(str):
    """A sentence that only says for whom a task waits, so that a listener can tell it from a warning."""

    __slots__ = ()


class Announcer:
    """Say for whom a task waits, whenever that changes, and whose updates were refused.

    Args:
        ledger: Where organisations have their names.
        msp_id: The own organisation, which knows of itself.
        tell: Is given each sentence.
    """

    def __init__(self, ledger: FLLedger, msp_id: str, tell: Listener) -> None:
        self._ledger = ledger
        self._msp_id = msp_id
        self._tell = tell
        self._now: tuple[Wait, ...] = ()
        self._since = 0.0
        self._told = False
        self._looked = 0
        self._stop: Stopped | None = None
        self._next_check = time.monotonic() + _SOON_S
        self._refusals: set[Refusal] = set()

    def look(self, status: TaskStatus, refused: Iterable[Refusal] = (), unpublished: tuple[str, ...] = ()) -> None:
        """Tell whom the task waits for, if that is new: at once who has not joined, others after some seconds.

        Args:
            status: The task's.
            refused: What this organisation has found in a round that gives no model because of it.
            unpublished: Trainers whose files this organisation waits for, which the ledger does not show.
        """
        number = status.round.number
        hopeless = [refusal for refusal in refused if refusal.round == number]
        if self._looked < number:
            self._looked = number
            self._tell_refusals(status, last_refusals(self._ledger, status))
        self._tell_refusals(status, hopeless)
        if self._has_stopped(status):
            return
        awaited = (Wait("reveal", unpublished),) if unpublished else waits(status)
        now = tuple(wait for wait in map(self._of_others, awaited) if wait.organisations)
        if hopeless:  # nobody will attest this round
            now = tuple(wait for wait in now if wait.what != "result")
        if now != self._now:
            self._now, self._since, self._told = now, time.monotonic(), False
        lasts = any(wait.what == "join" for wait in now) or time.monotonic() - self._since >= _SOON_S
        if now and lasts and not self._told:
            self._told = True
            told = joined(" and ", map(str, now))
            if any(isinstance(wait, NewPatients) and self._msp_id in wait.organisations for wait in now):
                told += ". When your table has new ones, stop this program and start it again"
            self._tell(Waiting(with_names(f"{name_of(status.task)} " + told, self._ledger)))

    def _has_stopped(self, status: TaskStatus) -> bool:
        """Return whether the task can never continue, and report it once. The ledger is asked only now and then."""
        if time.monotonic() >= self._next_check:
            before, self._stop = self._stop, stopped(self._ledger, status)
            self._next_check = time.monotonic() + _CHECK_S
            if self._stop not in (None, before):
                advice = ". This job ends when the task is cancelled; `fabric-fl todo` shows its creator what to do"
                self._tell(with_names(f"{name_of(status.task)} " + str(self._stop) + advice, self._ledger))
        return self._stop is not None

    def _tell_refusals(self, status: TaskStatus, refused: Iterable[Refusal]) -> None:
        for refusal in refused:
            if refusal not in self._refusals:
                self._refusals.add(refusal)
                self._tell(with_names(f"{name_of(status.task)}, " + str(refusal), self._ledger))

    def _of_others(self, wait: Wait) -> Wait:
        if isinstance(wait, Standstill):  # this job cannot end it, so it concerns this organisation too
            return wait
        return Wait(
            wait.what, tuple(organisation for organisation in wait.organisations if organisation != self._msp_id)
        )


def awaits_creation(task: str, sponsor: str, ledger: FLLedger) -> str:
    """Return who is to create a task after its data was counted."""
    return Waiting(
        with_names(f"the initial counts are complete; {task} waits for " + called(sponsor) + " to create it", ledger)
    )


def with_names(text: str, ledger: FLLedger) -> str:
    """Return a text with each organisation's registered name before its MSP id."""
    return named(text, {participant.msp_id: participant.name for participant in ledger.participants()})
