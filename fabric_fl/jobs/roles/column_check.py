"""Publish the order of an organisation's columns, and stop a training that would mix them up with the others'."""

from __future__ import annotations

from contextlib import suppress

from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.watchers.wait_notices import with_names
from fabric_fl.learning import DataError
from fabric_fl.learning.trainer import runs_own_code
from fabric_fl.ledger.column_orders import column_order, other_orders, published_orders
from fabric_fl.ledger.older_contracts import ContractTooOldError
from fl_chaincode.records import ColumnOrder


def publish_columns(context: JobContext) -> None:
    """Put the checksums of a DataFrame's column names on the ledger, unless they are there."""
    task, member = context.task, context.msp_id
    if not context.options.columns or member not in (*task.trainers, *task.validators):
        return
    own = column_order(task.id, member, context.options.columns)
    if own not in _published(context):
        with suppress(ContractTooOldError):
            context.ledger.publish_columns(task.id, own.names, own.order)


def withdraw_columns(context: JobContext) -> None:
    """Replace an earlier job's checksums by those of no names, if this job's data have none."""
    if context.options.columns:
        return
    none = column_order(context.task.id, context.msp_id, ())
    if any(each.participant == none.participant and each != none for each in _published(context)):
        context.ledger.publish_columns(none.task, none.names, none.order)


def require_usual_order(context: JobContext) -> None:
    """Raise DataError if the trainer reads columns by position, and most members have them in another order.

    The user's own `fit` may select columns by name, so its job goes on, and the task's problems report the order.
    """
    trainer = context.trainer
    if not context.options.columns or (runs_own_code(trainer) and not getattr(trainer, "reads_by_position", False)):
        return
    for other in other_orders(_published(context)):
        if context.msp_id in other.members:
            raise DataError(
                with_names(other.finding, context.ledger) + " A model takes columns by position.",
                code="FL-DATA-SHAPE",
                remedy="Select the columns in the same order everywhere, as in table[columns], and start this job "
                "again. It has sent no update for this round.",
            )


def _published(context: JobContext) -> tuple[ColumnOrder, ...]:
    return published_orders(context.ledger, task=context.task.id)
