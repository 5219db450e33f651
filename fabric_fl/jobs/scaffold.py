"""SCAFFOLD's correction against client drift, which each organisation works out from the committed models.

An organisation subtracts a correction h from every gradient. After a round in which its K steps at the learning rate r
changed the weights by d_i, and the mean update was d:

    h <- h + (d_i - d) / (K * r)

This h is the paper's c_i - c, with its option II. The paper sends the change of c_i to the server. Here, d is the
difference of two committed models, so nothing more is sent or recomputed, and masks work as before. Both are the same
if all organisations take the same number of steps in every round.

References:
    Karimireddy et al. 2020, SCAFFOLD: Stochastic Controlled Averaging for Federated Learning.
    Mishchenko et al. 2022, ProxSkip: Yes! Local Gradient Steps Provably Lead to Communication Acceleration! Finally!
"""

from __future__ import annotations

import logging
import math

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.blobs import BlobUnavailableError
from fabric_fl.jobs.context import JobContext
from fabric_fl.learning import TrainingTask, TrainResult
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.local_state import LocalState

logger = logging.getLogger(__name__)


class Scaffold:
    """An organisation's correction in one task. Its state has a round's h, then its d_i, then K * r."""

    def __init__(self, part: JobContext) -> None:
        assert part.private is not None
        self._part = part
        self._state = LocalState(part.private / part.task.id / "scaffold")

    def correction(self, j: int, model: ModelBlob) -> Tensors:
        """Return h for training the j-th model, with the names of `model`."""
        stored = self._state.newest(before=j)
        if stored is None:
            return Tensors({name: np.zeros_like(array) for name, array in model.tensors.items()})
        number, tensors = stored
        *arrays, length = tensors.arrays()
        count = len(model.tensors)
        correction, mean = arrays[:count], self._mean_update(number)
        if mean is not None and length[0] > 0:
            correction = [h + (own - d) / length[0] for h, own, d in zip(correction, arrays[count:], mean, strict=True)]
        return Tensors(dict(zip(model.tensors.names, correction, strict=True)))

    def remember(self, task: TrainingTask, result: TrainResult) -> None:
        """Store what the next correction needs of a round's training."""
        assert task.correction is not None
        steps = task.epochs * math.ceil(result.num_examples / task.batch_size)
        arrays = [*task.correction.arrays(), *result.delta.arrays(), np.array([steps * float(task.learning_rate)])]
        self._state.save(task.round, Tensors.in_order(("part", array.astype(np.float32)) for array in arrays))

    def _mean_update(self, number: int) -> list[Array] | None:
        """Return the mean update that made a model; None if the own update is not part of it, or it is gone."""
        part = self._part
        if part.msp_id not in part.models.record(number).included:
            return None
        try:
            before, after = (part.models.read(each).tensors.arrays() for each in (number - 1, number))
        except BlobUnavailableError as error:
            logger.warning("the correction of SCAFFOLD leaves out model %d: %s", number, error)
            return None
        rate = np.float32(part.task.server.learning_rate)
        return [np.subtract(first, last) / rate for first, last in zip(before, after, strict=True)]
