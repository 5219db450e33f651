"""A holder's work in one round, in its own thread: share its sketch, and answer each prober whose probes arrive."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection
from functools import partial
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.unscored import MISSING, UnscoredError
from fabric_fl.jobs.exchange.shared_lock import one_at_a_time
from fabric_fl.jobs.exchange.stores import RoundStores
from fabric_fl.scoring.exchange.field import to_field
from fabric_fl.scoring.exchange.protocol import SKETCH, Holder
from fabric_fl.scoring.exchange.sketch import Sketcher
from hlf.osutil import scheduler

_SHORTEST_PAUSE_S, _LONGEST_PAUSE_S = 0.005, 1.0
_LONGEST_RETRY_S = 300.0

_log = logging.getLogger(__name__)


def pause_s(since: float) -> float:
    """Return how long to pause before looking for a message again. No event says when one has arrived."""
    return min(max((scheduler.monotonic() - since) / 5, _SHORTEST_PAUSE_S), _LONGEST_PAUSE_S)


class Parts(NamedTuple):
    """What a holder works with in one round.

    Attributes:
        sketch_own: Reads its update, and returns the sketch of its integers.
        lock: Shared by the jobs of a local network, so that one at a time writes or reads messages; else None.
    """

    holder: Holder
    stores: RoundStores
    sketcher: Sketcher
    sketch_own: Callable[[], npt.NDArray[np.int64]]
    lock: threading.Lock | None


class Answering:
    """A thread that shares a holder's sketch and answers probes, from its creation until `end`.

    Args:
        parts: The round's holder, stores and sketcher.
        probers: The validators whose probes it looks for.

    Attributes:
        probers: The validators that may still send probes. The job's loop keeps it up to date.
        missing_sketch: The first holder whose sketch it has looked for in vain; None if it has all.
        refusal: Why this holder will never answer its own probes, if that is known.
    """

    def __init__(self, parts: Parts, probers: Collection[str]) -> None:
        self.parts, self.probers = parts, probers
        self.missing_sketch: str | None = parts.holder.name
        self.refusal: UnscoredError | None = None
        self._own_sketch: npt.NDArray[np.int64] | None = None
        self._has_shared = False
        self._retry_s = _LONGEST_PAUSE_S
        self._done: set[str] = set()
        self._wakeup, self._ended = scheduler.event(), scheduler.event()
        self._active_at = scheduler.monotonic()
        self.thread: threading.Thread = scheduler.start_thread(self._run, "score-exchange")

    def own_sketch(self) -> npt.NDArray[np.int64]:
        """Return the sketch of the integers that this holder has masked."""
        if self._own_sketch is None:
            self._own_sketch = self.parts.sketch_own()
        return self._own_sketch

    def wake(self) -> None:
        """Look for probes at once, and often for a while."""
        self._active_at = scheduler.monotonic()
        self._wakeup.set()

    def end(self) -> None:
        """Let the thread end after its present step."""
        self._ended.set()
        self._wakeup.set()

    def _run(self) -> None:
        while not self._ended.is_set():
            if self._attempt(self._share_and_receive, self.parts.holder.round.validators):
                for prober in sorted(set(self.probers) - self._done):
                    if not self._ended.is_set() and self._attempt(partial(self._answer, prober), [prober]):
                        self._done.add(prober)
                        self._active_at = scheduler.monotonic()
            is_idle = self._has_shared and self._done.issuperset(self.probers)
            self._wakeup.wait(None if is_idle else pause_s(self._active_at))
            self._wakeup.clear()

    def _share_and_receive(self) -> None:
        holder = self.parts.holder
        if not self._has_shared and not holder.has_shared(SKETCH):
            sketch = to_field(self.own_sketch())[None]
            with one_at_a_time(self.parts.lock):
                holder.share(SKETCH, sketch)
        self._has_shared = True
        try:
            with one_at_a_time(self.parts.lock):
                holder.receive_sketches()
        except UnscoredError as error:
            self.missing_sketch = error.member
            raise
        self.missing_sketch = None

    def _answer(self, prober: str) -> None:
        with one_at_a_time(self.parts.lock):
            self.parts.holder.answer(prober)

    def _attempt(self, step: Callable[[], None], concerned: Collection[str]) -> bool:
        """Return whether a step has succeeded. If it never can, give up the probers that it concerns."""
        holder = self.parts.holder
        try:
            step()
        except UnscoredError as error:
            if error.reason != MISSING:
                self._done.update(concerned)
                self.refusal = error if holder.name in concerned else self.refusal
            return False
        except Exception as error:  # noqa: BLE001 -- No error of the exchange may end a job.
            _log.info("%s tries again to exchange scores of round %d: %r", holder.name, holder.round.number, error)
            self._wakeup.wait(self._retry_s)
            # Each try can leave new blobs in the store, which also needs room for updates.
            self._retry_s = min(2 * self._retry_s, _LONGEST_RETRY_S)
            return False
        return True
