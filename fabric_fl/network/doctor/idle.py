"""Find the tasks that stand still although none of the organisations that they wait for is at work."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from fabric_fl.errors import FabricFLError
from fabric_fl.network.doctor.finding import Finding, Weakness

if TYPE_CHECKING:
    from fabric_fl.ledger import FLLedger
    from fl_chaincode.records import Task
    from hlf.profile import ParticipantFile


def idle_tasks_in(folders: Iterable[Path]) -> list[Finding]:
    """Return one warning for each idle task of the organisations with these profile folders."""
    from fabric_fl.jobs.standing.connection import open_ledger
    from hlf.profile import ConnectionProfile

    findings: list[Finding] = []
    seen: set[str] = set()
    for folder in folders:
        with suppress(FabricFLError, OSError):  # Other checks report a missing profile and a peer that is down.
            profile = ConnectionProfile.load(folder)
            with open_ledger(profile, patience=0) as ledger:
                findings += _idle_tasks(ledger, profile.participant, seen)
    return findings


def _idle_tasks(ledger: FLLedger, settings: ParticipantFile, seen: set[str]) -> Iterator[Finding]:
    from fabric_fl.jobs.watchers.wait_notices import with_names
    from fabric_fl.ledger.taskgroup import follows_result, name_of
    from fabric_fl.ledger.waiting import NewPatients, Stopped
    from fabric_fl.reporting.idle_tasks import IDLE_S, idle_task
    from fabric_fl.reporting.nextstep import idle_seconds
    from fl_chaincode.records import RUNNING, Head

    for head in ledger.records(Head):
        if head.task in seen or not (head.status == RUNNING or head.unsettled):
            continue
        status = ledger.unmarked().status(head.task)
        task = status.task
        if follows_result(task) or settings.msp_id not in (task.sponsor, *task.trainers, *status.round.validators):
            continue
        seen.add(task.id)
        idle_s = idle_seconds(ledger, task.id) or 0.0
        idle = idle_task(ledger, status, idle_s, partial(_is_at_work, task, settings))
        # A stopped task is reported as a problem, and a repeated analysis is meant to wait for weeks.
        if idle is None or isinstance(idle.wait, Stopped | NewPatients):
            continue
        if idle.is_certain or idle_s > task.patience_s + IDLE_S:
            yield Weakness(with_names(f"{name_of(task)} " + idle.problem, ledger), with_names(idle.remedy, ledger))


def _is_at_work(task: Task, settings: ParticipantFile, organisations: Sequence[str]) -> bool | None:
    from fabric_fl.jobs.lock import is_job_running
    from fabric_fl.jobs.stores import NamedStores, own_store
    from fabric_fl.jobs.waiting.signs_of_life import watch_for_work
    from fabric_fl.tasks.taskfields import has_deadline

    if has_deadline(task):  # Training gives no signs of life there, so only the own job can be seen.
        return (settings.msp_id in organisations and is_job_running(settings.private, task.id)) or None
    others = NamedStores(settings)
    stores = {each: own_store(settings) if each == settings.msp_id else others.get(each) for each in organisations}
    return watch_for_work(task, {each: store for each, store in stores.items() if store is not None})
