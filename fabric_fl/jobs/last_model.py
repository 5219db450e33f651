"""The end of a job: upload the models that only this organisation may have, and read the newest one."""

from __future__ import annotations

import contextlib
from functools import partial

from fabric_fl.blobs import BlobUnavailableError
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.context import JobContext
from fabric_fl.jobs.retry import StoreOutage
from fabric_fl.jobs.roles.publisher import ModelPublisher
from fabric_fl.jobs.roles.validator import ValidatorRole
from fabric_fl.jobs.watchers.wait_notices import with_names
from fabric_fl.learning.trainer import abilities
from fabric_fl.ledger.display_names import called
from fabric_fl.ledger.status import TaskStatus
from fabric_fl.ledger.taskgroup import name_of
from fabric_fl.models import CommittedModel
from fabric_fl.notices import Notice
from hlf.gateway import GatewayError
from hlf.osutil import scheduler


class LastModel:
    """Hands over the newest model, in each way in which a job can end."""

    def __init__(
        self, context: JobContext, publisher: ModelPublisher, validator: ValidatorRole, outage: StoreOutage
    ) -> None:
        self._context, self._publisher, self._validator, self._outage = context, publisher, validator, outage
        self._member, self._options = context.organisation, context.options

    def after_loop(self, status: TaskStatus | None) -> CommittedModel:
        """Publish and return the newest model, after the task has ended or the job was stopped."""
        number = self._member.ledger.latest_model(self._context.task.id).j
        model = self._outage.call_with_retry(partial(self._publish_and_read_model, number), self._options.stop)
        if status is not None and status.finished and model.number:
            self._report_final_model(model)
        return model

    def after_leaving(self, status: TaskStatus) -> CommittedModel:
        """Record that this organisation has left the network, and return the newest model that it can still read."""
        context, number = self._context, status.head.j
        with contextlib.suppress(FabricFLError):  # This job may have committed a newer model since `status` was read.
            number = context.ledger.latest_model(context.task.id).j
            self._publisher.publish(number)
            self._publisher.finish(self._options.stop)
        while True:
            try:
                model = CommittedModel(
                    context.task, number, context.models.record(number).digest, context.models.read(number)
                )
                break
            except (BlobUnavailableError, GatewayError):
                if number == 0:
                    raise
                number -= 1
        context.participation.leave(context.task, f", with model {number} of {context.task.rounds}")
        return model

    def publish_before_failing(self) -> None:
        """Upload the newest model and state, because the other validators may fail for the same reason."""
        stopped = scheduler.event()
        stopped.set()
        with contextlib.suppress(FabricFLError):  # The next job uploads what is left.
            self._publisher.finish(stopped)

    def _publish_and_read_model(self, number: int) -> CommittedModel:
        """Put the locally computed models up to `number` into the blob store, and return model `number`."""
        self._publisher.publish(number)  # If all jobs stopped just after the commit, no store has it yet.
        self._validator.restore_model(self._context.models.record(number))
        self._publisher.finish(self._options.stop)
        return self._member.model(self._context.task.id, number)

    def _report_final_model(self, model: CommittedModel) -> None:
        member, final_notices = self._member, abilities(self._context.trainer).final_notices
        for notice in final_notices(self._context.training, model.weights) if final_notices else ():
            text = f"{name_of(model.task)}, at " + called(member.msp_id) + f": {notice}"
            member.notify(Notice(notice.code, with_names(text, member.ledger)))
