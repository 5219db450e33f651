"""Decide whose consent a task still needs. Only the member whose update could show can give it, on the ledger."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from fabric_fl._util.command_text import command_line
from fabric_fl.disclosure.sums.differencing import ExposedUpdate
from fabric_fl.ledger.client import FLLedger
from fabric_fl.ledger.display_names import joined
from fabric_fl.ledger.sent_updates import has_update
from fl_chaincode.records import Consent, Join, Task
from fl_chaincode.training.consents import AFTER_LEAVING, THIS_TASK


def consents(ledger: FLLedger, **where: str) -> tuple[Consent, ...]:
    """Return the consents whose fields have these values. A contract of an earlier release has none."""
    return ledger.records_if_known(Consent, where)


def has_consented(ledger: FLLedger, task: str, member: str) -> bool:
    """Return whether a member has agreed to whatever this task's sums reveal of its update."""
    return bool(consents(ledger, task=task, participant=member, scope=THIS_TASK))


def plain_senders(ledger: FLLedger, task: Task) -> frozenset[str]:
    """Return the trainers of a plain task that have agreed to show their updates: by joining, consent, or an update."""
    agreed = {record.participant for record in ledger.records(Join, {"task": task.id})}
    if not task.joined:
        agreed |= {each.participant for each in consents(ledger, task=task.id) if each.scope == THIS_TASK}
        agreed |= {trainer for trainer in task.trainers if trainer in agreed or has_update(ledger, task.id, trainer)}
    return frozenset(agreed.intersection(task.trainers))


def is_covered(
    ledger: FLLedger, task: Task, member: str, compared: Collection[str], with_same_sums: Collection[str]
) -> bool:
    """Return whether a member has agreed that a task reveals its update.

    Args:
        ledger: The ledger, which is only read.
        task: The task, which need not be on the ledger yet.
        member: The member's MSP ID.
        compared: The IDs of the tasks whose sums can be subtracted from this one's.
        with_same_sums: Those of them that have the same groups and weights, and so have revealed the same.
    """
    is_left_out = member not in task.trainers or task.masking is None  # A plain task goes on without any trainer.
    covering = {THIS_TASK: {task.id, *with_same_sums}, AFTER_LEAVING: set(compared) if is_left_out else set()}
    return any(each.task in covering[each.scope] for each in consents(ledger, participant=member))


def members_of(cases: Iterable[ExposedUpdate]) -> tuple[str, ...]:
    """Return the members whose updates are exposed, sorted."""
    return tuple(sorted({case.member for case in cases}))


def sentences(cases: Iterable[ExposedUpdate]) -> str:
    """Return who could work out whose updates, without a full stop. `display_names.named` adds the names."""
    return joined("; ", (case.sentence for case in cases))


def consent_command(task: str, *, is_leaving: bool = False) -> str:
    """Return the command with which a member agrees."""
    return command_line("task", "consent", task, *(["--after-leaving"] if is_leaving else []))
