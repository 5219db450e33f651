"""Leave a task's global model in the object that the user has passed to `train`, however that call ends."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from fabric_fl.jobs.context import Participation
from fabric_fl.learning.personalisation import with_own_layers
from fabric_fl.models import CommittedModel

logger = logging.getLogger(__name__)

BORROWED = "_is_model_borrowed"
"""The option with which `LocalNetwork.train` says that `model` is a copy, or must stay as it is."""


class OwnObject:
    """The user's model object in one job.

    Args:
        part: The organisation's trainer, and the options from which it was made.
        task: ID of the task.
        is_borrowed: Whether the object gets nothing.
    """

    def __init__(self, part: Participation, task: str, *, is_borrowed: bool = False) -> None:
        self._part, self._task, self._is_borrowed = part, task, is_borrowed

    def load(self, model: CommittedModel) -> None:
        """Give the object a committed model, unless that belongs to the initial counts."""
        if self._is_borrowed or model.task.id != self._task:
            return
        own = self._part.trainer_options.get("model")
        if model.task.model.kind != "keras" or own is None:
            self._part.leave_last_model(model)
            return
        from fabric_fl.learning.own_code.described_keras import load_into

        load_into(own, with_own_layers(model.task, model.weights, self._part.private))

    @contextmanager
    def loading_after_error(self) -> Iterator[None]:
        """Load the newest model that the job has seen if the block fails. The ledger may be why it has failed."""
        try:
            yield
        except BaseException:
            try:
                if not self._is_borrowed and self._has_object() and (models := self._part.models.get(self._task)):
                    self.load(models.newest_known())
            except Exception as error:  # noqa: BLE001 - The user's model may be broken, and the first error says more.
                logger.info("your model object cannot get the global model: %r", error)
            raise

    def _has_object(self) -> bool:
        return "model" in self._part.trainer_options or hasattr(self._part.trainer, "leave_last_model")
