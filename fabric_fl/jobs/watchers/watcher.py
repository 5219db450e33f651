"""The interface of everything that watches a job and only warns. What decides the job's steps is no watcher."""

from __future__ import annotations

from contextlib import ExitStack

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.status import TaskStatus


class Watcher:
    """Is told what a job sees and does. A subclass defines the methods that concern it."""

    def begin(self, stack: ExitStack) -> None:
        """Begin to watch, before the first status. `stack` is closed when the job ends."""

    def observe(self, status: TaskStatus) -> None:
        """See a status before the roles act on it."""

    def failed(self, error: FabricFLError) -> None:
        """Note that a step has failed, and will be repeated."""

    def succeeded(self) -> None:
        """Note that a step has succeeded."""

    def ended(self, status: TaskStatus) -> None:
        """Note that the task has ended, and needs this job no more."""


class Watchers(Watcher):
    """Passes each call on to several watchers, in their order."""

    def __init__(self, *watchers: Watcher) -> None:
        self._watchers = watchers

    def begin(self, stack: ExitStack) -> None:
        for watcher in self._watchers:
            watcher.begin(stack)

    def observe(self, status: TaskStatus) -> None:
        for watcher in self._watchers:
            watcher.observe(status)

    def failed(self, error: FabricFLError) -> None:
        for watcher in self._watchers:
            watcher.failed(error)

    def succeeded(self) -> None:
        for watcher in self._watchers:
            watcher.succeeded()

    def ended(self, status: TaskStatus) -> None:
        for watcher in self._watchers:
            watcher.ended(status)
