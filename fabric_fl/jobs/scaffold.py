"""SCAFFOLD's correction against client drift, which each organisation works out from the committed models.

An organisation subtracts a correction h from every gradient. After a round at the learning rate r, in which it sent the
update s and the mean update was d:

    h <- h + (s - d) / (K * r)

This h is the paper's c_i - c, with its option II. The paper sends the change of c_i to the server. Here, d is the
difference of two committed models, so nothing more is sent or recomputed, and masks work as before. Both are the same
if all organisations take the same number of steps in every round, and no update is clipped.

Training settles on the optimum only while the organisations' corrections, each times its weight, add up to zero. So:

- s is the update as it entered the sum, after clipping and rounding.
- K is the same for all: the task's `steps`, or those of the organisation with the most examples in that round.
- If an organisation's weight changes between rounds, h is kept per unit of the largest weight that it has had.

References:
    Karimireddy et al. 2020, SCAFFOLD: Stochastic Controlled Averaging for Federated Learning.
    Mishchenko et al. 2022, ProxSkip: Yes! Local Gradient Steps Provably Lead to Communication Acceleration! Finally!
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.aggregation.rule_table import robust_rule
from fabric_fl.blobs import BlobUnavailableError
from fabric_fl.jobs.context import JobContext
from fabric_fl.learning import TrainResult
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.local_state import LocalState
from fabric_fl.notices import Notice
from fl_chaincode.records import Model

FOLDER = "scaffold"
"""Holds the stored corrections, in the task's part of the private folder."""


@dataclass(frozen=True)
class _State:
    """What an organisation stores after a round of training, to compute its next SCAFFOLD gradient correction.

    Attributes:
        number: The number of the global model that the round produces.
        correction: The gradient correction h that was used in training.
        update: The model update s that the organisation sent.
        length: The number of local steps times the learning rate; 0 once `correction` has been updated for this round.
        weight: The divisor that normalises the rounds' weighted changes to `correction`; 0 before the first round. It
            is at least the largest aggregation weight that the organisation has had so far.
    """

    number: int
    correction: Sequence[Array]
    update: Sequence[Array]
    length: float
    weight: float = 0.0


class Scaffold:
    """Computes and stores an organisation's SCAFFOLD correction (its control variate minus the global one) in a task.

    The trainer calls `correction` before it trains, `remember` afterwards, and `catch_up` between rounds. A task from
    an earlier release has no version (`v`) in its training settings. It keeps the "first rule", which takes the
    organisation's update before clipping and its own number of training steps.
    """

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._stored = LocalState(context.private / context.task.id / FOLDER)
        self._is_first_rule = context.task.training.v is None
        self._started: _State | None = None  # with which the newest training began
        self._caught_up = 0
        if self._is_first_rule and context.msp_id in context.task.trainers:
            context.notify(
                Notice(
                    "FL-WARN-OLD-CONTRACT",
                    f"{context.task.id} uses the first rule of SCAFFOLD, which settles on a wrong model if the "
                    "organisations differ in size or an update is clipped. A new task has the corrected rule.",
                )
            )

    def correction(self, j: int, model: ModelBlob) -> Tensors:
        """Return the correction to subtract from each gradient while training model `j`, with the model's layout."""
        stored, zeros = self._load(before=j), [np.zeros_like(array) for array in model.tensors.arrays()]
        self._started = _State(0, zeros, zeros, 0.0) if stored is None else self._state_after_round(stored)
        return Tensors(dict(zip(model.tensors.names, self._started.correction, strict=True)))

    def remember(self, j: int, result: TrainResult, sent: Tensors, unit: float) -> None:
        """Save this organisation's update and the correction that it trained with, which give the next correction.

        Args:
            j: The number of the global model that the update is for.
            result: The result of local training.
            sent: The quantised update, as validators add it to the round's sum.
            unit: The factor that converts the integers in `sent` back to changes of model weights.
        """
        assert self._started is not None
        update = result.delta.arrays() if self._is_first_rule else self._as_summed(sent, unit)
        length = self._steps_times_learning_rate(j, result.num_examples)
        self._save(_State(j, self._started.correction, update, length, self._started.weight))

    def revise(self, j: int, sent: Tensors, unit: float) -> None:
        """Replace the update that `remember` has saved for model `j`, because it goes into the sum with more bits."""
        if not self._is_first_rule and (stored := self._load()) is not None and stored.number == j and stored.length:
            self._save(replace(stored, update=self._as_summed(sent, unit)))

    def _as_summed(self, sent: Tensors, unit: float) -> list[Array]:
        factors = self._context.scales(sent.layout).factors
        return [np.multiply(q, unit * factors.get(place, 1)) for place, q in enumerate(sent.arrays())]

    def catch_up(self, newest: int) -> None:
        """Recompute the stored SCAFFOLD gradient correction from the last round in which this organisation trained.

        This needs that round's global models, so it is done now, before they are deleted, rather than when the
        organisation next trains. `newest` is the number of the newest committed model.
        """
        if self._is_first_rule or newest == self._caught_up:
            return
        if self._stored.numbers()[-1:] <= [newest] and (stored := self._load()) is not None and stored.length:
            self._save(self._state_after_round(stored))
        self._caught_up = newest

    def _state_after_round(self, state: _State) -> _State:
        """Return the SCAFFOLD state with its gradient correction updated for the round that produced `state.number`.

        The correction moves by a multiple of this organisation's update minus the round's mean update. It stays the
        same if it already covers that round, the update was not included, or the round's models were deleted.
        """
        record = self._context.models.record(state.number)
        mean = self._mean_update(record) if state.length and self._context.msp_id in record.included else None
        if mean is None:
            return _State(state.number, state.correction, state.update, 0.0, state.weight)
        parts = zip(state.correction, state.update, mean, strict=True)
        if self._is_first_rule:
            return _State(state.number, [h + (s - d) / np.float32(state.length) for h, s, d in parts], mean, 0.0)
        weight, most_examples = self._weight_in(record)
        length = self._steps_times_learning_rate(state.number, most_examples)
        # With `max_examples`, the ledger can name fewer examples than were trained on. Too small a divisor diverges.
        largest = max(state.weight, weight * max(1.0, state.length / length))
        kept, step = state.weight / largest, weight / (largest * length)
        return _State(state.number, [kept * h + step * (s - d) for h, s, d in parts], mean, 0.0, largest)

    def _steps_times_learning_rate(self, j: int, examples: int) -> float:
        """Return SCAFFOLD's divisor K * r: the number of local training steps times the learning rate.

        The steps are those of an organisation with `examples` examples in the round that produces global model `j`.
        """
        task = self._context.training.for_round(j)
        return task.steps_for(examples) * float(task.learning_rate)

    def _weight_in(self, model: Model) -> tuple[float, int]:
        """Return this organisation's aggregation weight in a committed model, and the largest number of examples.

        The second value is the maximum over all organisations whose updates the model includes.
        """
        context = self._context
        summands: Sequence[Mapping[str, int]]
        if context.task.masking is None:
            reveals = (
                reveal for _, reveal in context.ledger.updates(context.task.id, model.round) if reveal is not None
            )
            summands = [{reveal.participant: reveal.num_examples} for reveal in reveals]
        else:
            summands = context.weights.of(context.ledger.round(context.task.id, model.round))
        summands = [members for members in summands if members.keys() <= set(model.included)]
        totals = [sum(members.values()) for members in summands]
        weights = robust_rule(context.task.aggregation.to_json()).weights(totals)
        own = next(index for index, members in enumerate(summands) if context.msp_id in members)
        most = max(examples for members in summands for examples in members.values())
        return weights[own] * summands[own][context.msp_id] / totals[own], most

    def _mean_update(self, model: Model) -> list[Array] | None:
        """Return the mean update of a model's round: the previous model minus this one, over the server learning rate.

        Return None, and notify the user, if either model has been deleted.

        Raises:
            BlobUnavailableError: A model is missing but may still become available, so the job waits.
        """
        context = self._context
        try:
            before, after = (context.models.read(each).tensors.arrays() for each in (model.j - 1, model.j))
        except BlobUnavailableError as error:
            if error.away or context.ledger.head(context.task.id).j - context.task.horizon_rounds < model.j:
                raise
            context.notify(
                Notice(
                    "FL-WARN-LOST-STATE",
                    f"Model {model.j} of {context.task.id} was deleted while your job was away, so your correction for "
                    "SCAFFOLD lacks that round, and the task may settle beside the optimum. A larger `horizon_rounds` "
                    "prevents this.",
                )
            )
            return None
        rate = np.float32(context.task.server.learning_rate)
        return [np.subtract(first, last) / rate for first, last in zip(before, after, strict=True)]

    def _load(self, before: int | None = None) -> _State | None:
        """Read the newest stored SCAFFOLD state, of a model earlier than `before` if given; None if there is none."""
        if (stored := self._stored.newest(before)) is None:
            return None
        *arrays, numbers = stored[1].arrays()
        return _State(stored[0], arrays[: len(arrays) // 2], arrays[len(arrays) // 2 :], *map(float, numbers))

    def _save(self, state: _State) -> None:
        arrays = [*state.correction, *state.update, np.array([state.length, state.weight])]
        self._stored.save(state.number, Tensors.in_order(("part", array.astype(np.float32)) for array in arrays))
