"""Warn of what is wrong with the job itself: earlier crashes, a second job, its store or its peer."""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial

from fabric_fl.blobs import BlobUnavailableError, StoreWaitError
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.stores import NamedStores
from fabric_fl.jobs.waiting.signs_of_life import SignOfLife
from fabric_fl.jobs.watchers.holdups import ObstacleNote
from fabric_fl.jobs.watchers.own_problems.peer_lag import PeerLagWatch
from fabric_fl.jobs.watchers.own_problems.served_check import ServedCheck
from fabric_fl.jobs.watchers.watcher import Watcher
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.ledger.taskgroup import name_of
from fabric_fl.notices import Notice
from fabric_fl.tasks.taskfields import has_deadline
from hlf.gateway import GatewayError


class OtherJobs(Watcher):
    """Warns if earlier jobs of this organisation have failed in a row, or if a second one takes part."""

    def __init__(self, context: JobContext, sign: SignOfLife) -> None:
        self._context, self._sign = context, sign
        self._has_reported = False

    def begin(self, stack: ExitStack) -> None:
        if (work := self._context.attempts.failing) is not None and not has_deadline(self._context.task):
            text = (
                f"Several jobs in a row have ended during the {work} for {name_of(self._context.task)}, so the others "
                f"no longer wait for your organisation until its {work} has succeeded once. Look in their logs for the "
                "cause, such as too little memory."
            )
            self._context.organisation.notify(Notice("FL-WARN-FAILING-JOB", text))

    def observe(self, status: TaskStatus) -> None:
        if self._sign.second_job.has_found and not self._has_reported:
            self._has_reported = True
            self._sign.give_one()  # The other job then notices this one.
            text = (
                f"Another job of your organisation takes part in {name_of(status.task)}, from another private folder. "
                "Stop one of them. In a masked task, keep the one that has joined, because it has the key."
            )
            self._context.organisation.notify(Notice("FL-WARN-SECOND-JOB", text))


class StoreAndPeer(Watcher):
    """Checks in the background that partners read this job's store, and that its peer keeps up with the orderers."""

    def __init__(self, context: JobContext) -> None:
        self._member = context.organisation
        self._checks: tuple[ServedCheck | PeerLagWatch, ...] = ()

    def begin(self, stack: ExitStack) -> None:
        member = self._member
        if isinstance(member.others, NamedStores):
            served = stack.enter_context(ServedCheck(member.others.settings))
            served.start(partial(member.own_problems.report_unserved, notify=member.notify))
            self._checks = (served, stack.enter_context(PeerLagWatch(member.others.settings, member.notify)))

    def observe(self, status: TaskStatus) -> None:
        for check in self._checks:
            check.raise_if_failed()


class Obstacles(Watcher):
    """Keeps the note from which `doctor` and the alarms learn why the job's steps or uploads keep failing."""

    def __init__(self, context: JobContext) -> None:
        self._store = context.organisation.store
        self._note = ObstacleNote(context.organisation.private, context.task)

    def begin(self, stack: ExitStack) -> None:
        stack.enter_context(self._note)

    def failed(self, error: FabricFLError) -> None:
        is_away = isinstance(error, BlobUnavailableError) and error.away  # Otherwise its owner may still be uploading.
        if is_away or isinstance(error, GatewayError | StoreWaitError):
            self._note.note(error)

    def succeeded(self) -> None:
        if (error := self._store.upload_error) is None:
            self._note.clear()
        else:
            self._note.note(error)
