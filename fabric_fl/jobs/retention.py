"""The end of what a task's rounds leave behind, for an organisation that keeps it no longer than the task says.

A task names its horizon: for so many models everybody keeps the updates, and what each of them started from. Then an
organisation may delete them from its own store, and the journals of their rounds with them. It keeps the initial model,
the newest, the best, and whatever any task on the ledger still needs.

The ledger is the list of what is deleted. How far this has come stands in the private folder, so that a process that
was killed goes on; where that file is lost, every round is looked at once more.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, field

from fabric_fl.aggregation import BlobError
from fabric_fl.aggregation.header import decode_header, header_length
from fabric_fl.aggregation.millionths import metric_values
from fabric_fl.blobs import BlobRefusedError, BlobUnreachableError
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.roles.publisher import ModelPublisher
from fabric_fl.ledger import LedgerFormatError, LedgerRefused
from fabric_fl.ledger.status import Revealed, TaskStatus
from fabric_fl.models import CommittedModels
from fl_chaincode.records import RUNNING, Head, Reveal, Settlement, Task

logger = logging.getLogger(__name__)

_AT_ONCE = 50
"""How many rounds to clear at once in a task that has run for long, so that others do not wait longer."""
_TOGETHER = 8
"""How many rounds of a small model to delete together: to ask what other tasks need costs more than their room."""
_ROOM = 1 << 26
"""How many bytes these may take."""
_REMEMBERED = 10_000
"""How many updates' digests to remember until they are past the horizon; the ledger is asked for more."""
_DAY_S = 86_400.0


@dataclass
class ExpiredRounds:
    """What has passed a task's horizon.

    Attributes:
        rounds: So many rounds were looked at.
        left: Digests of what they have left in the store: something needs it, or it could not be deleted.
        unsettled: Digests of their models of which no loss is known yet, by the round's number.
        best: Digest of the best of their models; empty while no loss is known.
        loss: Its loss, in millionths.
    """

    rounds: int = 0
    left: list[str] = field(default_factory=list)
    unsettled: dict[str, str] = field(default_factory=dict)
    best: str = ""
    loss: float = 0


class Horizon:
    """Delete what has passed a task's horizon from the own store and from the private folder.

    Args:
        participation: The organisation's means.
        publisher: Has what it published on the disk before anything is deleted.
    """

    def __init__(self, participation: JobContext, publisher: ModelPublisher) -> None:
        self._part = participation
        self._publisher = publisher
        self._passed: ExpiredRounds | None = None
        self._done: tuple[int, int] | None = None  # how many models and unsettled rounds there were then
        self._reveals: dict[int, Mapping[str, Revealed]] = {}  # of rounds in which everybody has opened its update
        self._others: dict[str, CommittedModels] = {}
        self._ended: dict[str, frozenset[str]] = {}  # what tasks need that have ended
        self._warned = -math.inf

    def act(self, status: TaskStatus, *, waits: bool = True, completely: bool = False) -> None:
        """Delete what commits have moved past the horizon; where that is much, only a part unless `completely`.

        What a store refuses to delete is named in the log once a day. It is tried again the next time, as is what a
        store did not answer to.

        Args:
            status: The task's.
            waits: Whether this organisation waits for others; if not, this is put off as long as little has gathered.
            completely: Whether all of it is deleted now.
        """
        self._remember(status)
        moment = (status.head.j, len(status.head.unsettled))
        if status.head.j <= self._part.task.horizon_rounds or moment == self._done:
            return
        if self._done is not None and not status.finished:
            gathered, together = status.head.j - self._done[0], self._together(status)
            if gathered < (together if waits else 2 * together):
                return
        self._publisher.sync()
        passed, more = self._load(status), False
        try:
            more = self._advance(status, passed)
            while more and completely:
                more = self._advance(status, passed)
        except (BlobRefusedError, LedgerFormatError) as error:  # A newer version's task may need these blobs.
            if time.monotonic() - self._warned >= _DAY_S:
                self._warned = time.monotonic()
                logger.warning(
                    "%s cannot delete the blobs that are past the horizon: %s. %s",
                    self._part.task.id,
                    error,
                    error.remedy,
                )
        except BlobUnreachableError as error:
            logger.info("%s will delete the blobs that are past the horizon later: %s", self._part.task.id, error)
        finally:
            self._part.journal.record_passed(asdict(passed))
        self._part.journal.forget_rounds(passed.rounds, status.head.unsettled)
        self._done = None if more else moment
        self._reveals = {number: reveals for number, reveals in self._reveals.items() if number > passed.rounds}

    def _remember(self, status: TaskStatus) -> None:
        """Remember what a round's updates are, once everybody who has submitted one has opened it."""
        opened = status.sealed and status.reveals.keys() >= set(status.submitted)
        if opened and len(self._reveals) * len(status.reveals) < _REMEMBERED:
            self._reveals[status.round.number] = status.reveals

    def _together(self, status: TaskStatus) -> int:
        """Return how many rounds are deleted together: one of a large model."""
        files = len(status.round.selected) + 3  # the state is twice as large as the model
        return max(1, min(_TOGETHER, _ROOM // (files * self._part.task.model.size)))

    def _load(self, status: TaskStatus) -> ExpiredRounds:
        if self._passed is None:
            self._passed = ExpiredRounds(**(self._part.journal.passed() or {}))
        if self._passed.rounds >= status.round.number:  # the ledger was restored from a backup
            self._passed = ExpiredRounds()
        return self._passed

    def _advance(self, status: TaskStatus, passed: ExpiredRounds) -> bool:
        """Go on with the rounds that have passed the horizon, some at a time; return whether there are more."""
        part, newest = self._part, status.head.j
        needed = self._needed(status)
        for number in sorted(set(map(int, passed.unsettled)) - set(status.head.unsettled)):
            self._judge(number, passed)
        self._sweep(needed, passed)
        first = passed.rounds + 1
        j = part.ledger.round(part.task.id, first).j if first < status.round.number else newest
        for number in range(first, status.round.number):
            if j > newest - part.task.horizon_rounds:
                break
            if number == first + _AT_ONCE:
                return True
            model = part.models.record(j)
            committed = model.round == number  # otherwise the round was aborted, and a later one made this model
            if committed:
                before = part.models.record(j - 1)
                left = [*filter(None, (before.digest, before.state)), *self._updates(number, model.included)]
                passed.unsettled[str(number)] = model.digest
                j += 1
            else:
                left = [*self._updates(number, part.ledger.round(part.task.id, number).included or ())]
            passed.left += [digest for digest in dict.fromkeys(left) if digest not in passed.left]
            passed.rounds = number
            if committed and number not in status.head.unsettled:
                self._judge(number, passed)
            self._sweep(needed, passed)
        return False

    def _updates(self, number: int, included: Iterable[str]) -> Iterator[str]:
        """Yield the digests of a round's updates that belong to this task."""
        part = self._part
        reveals: Mapping[str, Reveal | Revealed | None] | None = self._reveals.get(number)
        if reveals is None:
            reveals = {update.participant: reveal for update, reveal in part.ledger.updates(part.task.id, number)}
        for participant, reveal in reveals.items():
            if reveal is not None and (participant in included or self._is_ours(reveal)):
                yield reveal.digest
            elif reveal is None and participant == part.msp_id:
                entry = part.journal.update(number)  # published, and then not opened any more
                yield from () if entry is None else (entry.digest,)

    def _is_ours(self, reveal: Reveal | Revealed) -> bool:
        """Return whether a blob belongs to this task: what did not count can have the digest of anything at all."""
        path = self._part.reader.held(reveal.digest, reveal.size)
        if path is None:
            return False
        try:
            with path.open("rb") as file:
                header = decode_header(file.read(header_length(file.read(8), reveal.size)))
        except BlobError:
            return True  # no blob of any task
        return header.metadata.get("task") == self._part.task.id

    def _judge(self, number: int, passed: ExpiredRounds) -> None:
        """Remember the model of a settled round if it is the best so far."""
        digest = passed.unsettled.pop(str(number))
        try:
            settlement = Settlement.from_json(self._part.ledger.record(Settlement.key_of(self._part.task.id, number)))
        except LedgerRefused:  # there is none
            return
        loss = metric_values(settlement.metrics).get("loss")
        if loss is not None and (not passed.best or loss * 1e6 < passed.loss):
            passed.best, passed.loss = digest, loss * 1e6

    def _sweep(self, needed: frozenset[str], passed: ExpiredRounds) -> None:
        """Delete what nothing needs any more."""
        for digest in tuple(passed.left):
            if digest not in (passed.best, *passed.unsettled.values()) and digest not in needed:
                self._part.store.delete(digest)
                passed.left.remove(digest)

    def _needed(self, status: TaskStatus) -> frozenset[str]:
        """Return the digests of all models and states that a task still needs and that could be one of this task's."""
        part = self._part
        digests = set(_kept(part.models, status.task, status.head))
        for task in part.ledger.tasks():
            if task.id == part.task.id or task.model.size != part.task.model.size:
                continue
            if task.id not in self._ended:
                head = part.ledger.head(task.id)
                models = self._others.setdefault(task.id, CommittedModels(part.ledger, part.reader, task))
                kept = frozenset(_kept(models, task, head))
                if head.status == RUNNING:
                    digests |= kept
                    continue
                self._ended[task.id] = kept
                del self._others[task.id]
            digests |= self._ended[task.id]
        return frozenset(digests)


def _kept(models: CommittedModels, task: Task, head: Head) -> Iterator[str]:
    """Yield the digests of the models, and their states, that a task keeps within its horizon, and of its best one."""
    for j in {0, head.best_j or 0, *range(max(0, head.j - task.horizon_rounds), head.j + 1)}:
        record = models.record(j)
        yield from filter(None, (record.digest, record.state))
