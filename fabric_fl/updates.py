"""Read the single updates of a committed round, verified against the ledger."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

import numpy as np

from fabric_fl.aggregation import UpdateInput
from fabric_fl.aggregation.statistic_scales import StatisticScales
from fabric_fl.aggregation.tensors import Array, plain_names
from fabric_fl.aggregation.values import open_values
from fabric_fl.aggregation.wide import WideTensors
from fabric_fl.blobs import BlobMissingError, BlobReader, BlobRefusedError, BlobUnavailableError
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.own_code.updates import Sender
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import distinct
from fabric_fl.models import CommittedModels
from fl_chaincode.records import Model, Reveal, Task

_SLICE = 1 << 18


class UpdatesMaskedError(FabricFLError):
    """The single updates of a masked task were asked for, which nobody can read."""

    code = "FL-UPDATES-MASKED"
    remedy = "To read single updates, create a task with `masking=False`."


@dataclass(frozen=True)
class _Round:
    task: Task
    models: CommittedModels
    record: Model
    reveals: Mapping[str, Reveal]


class CommittedUpdates:
    """Reads the updates that are in the committed models of one task.

    Args:
        ledger: The ledger, which is only read.
        reader: Fetches and verifies blobs.
        task: The task's ID.
    """

    def __init__(self, ledger: FLLedger, reader: BlobReader, task: str) -> None:
        self._ledger, self._reader, self._task = ledger, reader, task
        self._last: _Round | None = None

    def senders(self, number: int) -> list[Sender]:
        """Return the organisations whose updates are in the model with this number.

        Raises:
            UpdatesMaskedError: The task is masked.
            LedgerRefused: There is no such task or model.
        """
        reveals = self._round(number).reveals
        names = distinct({member.msp_id: member.name for member in self._ledger.participants()})
        return [Sender(names.get(msp_id, msp_id), msp_id, reveal.num_examples) for msp_id, reveal in reveals.items()]

    def changes(self, number: int, msp_id: str) -> dict[str, Array]:
        """Return by how much an organisation's training for this model has changed each array, as float32.

        Raises:
            BlobUnavailableError: No store that this organisation can read has the update.
            BlobRefusedError: The stores do not serve this organisation, because it takes no part in the task.
        """
        round_ = self._round(number)
        task, reveal = round_.task, round_.reveals[msp_id]
        with self._explaining_absence(task, number):
            path = self._reader.fetch(
                reveal.digest, reveal.size, round_.models.sources([msp_id, *round_.record.attested_by])
            )
            layout = round_.models.layout(number)
        flat, wide = np.empty(layout.size, np.float32), WideTensors(task.quantisation.wide, layout)
        with open_values(UpdateInput(msp_id, path, reveal.digest, reveal.size, reveal.num_examples), wide) as values:
            for first in range(0, layout.size, _SLICE):
                for start, length in wide.runs(first, min(_SLICE, layout.size - first)):
                    part = np.empty(length, wide.dtype_at(start))
                    values.read(part)
                    flat[start : start + length] = -part * 2.0**-task.quantisation.f  # A file has old minus new.
        StatisticScales.of(task.quantisation, layout).restore(flat)
        spans = zip(layout.offsets, layout.offsets[1:], layout.shapes, strict=False)
        arrays = (flat[first:stop].reshape(shape) for first, stop, shape in spans)
        return dict(zip(plain_names(layout.names), arrays, strict=True))

    def _round(self, number: int) -> _Round:
        known = self._last
        if known is not None and known.record.j == number:
            return known
        task = self._ledger.task(self._task) if known is None else known.task
        if task.masking is not None:
            raise UpdatesMaskedError(f"{task.id} is masked, so nobody can read its single updates")
        models = CommittedModels(self._ledger, self._reader, task) if known is None else known.models
        record = models.record(number)
        sent = self._ledger.updates(task.id, record.round) if number else ()
        reveals = {reveal.participant: reveal for _, reveal in sent if reveal and reveal.participant in record.included}
        self._last = found = _Round(task, models, record, reveals)
        return found

    def _takes_part(self, task: Task) -> bool:
        return self._reader.msp_id in (*task.trainers, *self._ledger.electorate(task.id).validators)

    @contextmanager
    def _explaining_absence(self, task: Task, number: int) -> Iterator[None]:
        try:
            yield
        except BlobUnavailableError as error:
            if number > self._ledger.head(task.id).j - task.horizon_rounds:
                if BlobRefusedError.code in error.reasons.values() and not self._takes_part(task):
                    raise BlobRefusedError(
                        f"your organisation neither trains nor validates {task.id}, so it gets no update",
                        remedy=f"Ask its sender to add {self._reader.msp_id} to `readers` in participant.json.",
                    ) from error
                raise
            raise BlobMissingError(
                f"model {number} of {task.id} is past the task's horizon, so the stores have deleted its updates",
                remedy="Read them sooner, as in `on_round`, or create a task whose `horizon_rounds` are its rounds.",
            ) from error
