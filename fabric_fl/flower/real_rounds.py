"""Let a strategy aggregate the real replies of a committed round, and report where it differs from the task's rule.

Made-up replies cannot foresee all that a strategy reads. A simulation has all real replies, so it compares the models.
A separate job has only its own reply, so it sees only whether the strategy drops or reweights that one.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
from flwr.app import ArrayRecord, Message
from flwr.serverapp.strategy import Strategy

from fabric_fl.flower.comparison import PLAIN_STEP
from fabric_fl.flower.hooks import Aggregation, intercepting_aggregation
from fabric_fl.flower.messages import is_close, weight_of
from fabric_fl.flower.node import Run
from fabric_fl.flower.strategies import name_of, term_of
from fabric_fl.learning.datasets.convert import Array
from fl_chaincode.records import Task

_TOLERANCE, _SHARE = 1e-5, 0.01
"""Beyond rounding, a weight may differ by so much, but by at most this share of the round's largest change."""
_NARROW_STEP = 2.0**-9
"""With 16 bits, each trainer rounds by less than this share of the last round's largest change."""
_MOMENTUM = 10
"""A server step may add up the errors of about so many rounds."""
_BY_THE_RULE = "A task weights updates only by their numbers of examples, and drops none for its metrics"


class RealRounds:
    """Calls a strategy's `aggregate_train` for its metrics and checkpoints. The model that it returns is never used.

    Flower's own classes return the committed model, so that a subclass saves exactly that one.

    Args:
        strategy: The app's strategy, whose `aggregate_train` has not been replaced yet.
        run: What the nodes share.
        task: The task.
    """

    def __init__(self, strategy: Strategy, run: Run, task: Task) -> None:
        self._strategy, self._own, self._run, self._task = strategy, strategy.aggregate_train, run, task
        self._has_step = task.server.to_json() != PLAIN_STEP
        self._has_state = True  # whether the strategy has seen all rounds that its server step remembers
        self._change = 0.0  # the largest of a weight in any round, if updates have 16 bits

    def compare(self, number: int, replies: Sequence[Message], before: ArrayRecord, committed: ArrayRecord) -> Any:
        """Aggregate all of a round's replies, with their trained arrays; compare the models, and return the metrics."""
        if not self._has_state:
            self._run.notices.warn(
                "FL-WARN-FLOWER-STRATEGY",
                "a continued simulation with a server step is not compared with your strategy",
            )
        withheld: list[ArrayRecord] = []  # Flower's models, in whose place the app has got the committed one

        def stand_in(call: Aggregation) -> tuple[ArrayRecord | None, Any]:
            try:
                model, metrics = call.run()
            except Exception as error:  # noqa: BLE001 - The task does not depend on Flower's aggregation.
                metrics = call.metrics()
                sentence = f"the task continues after round {number}, in which Flower raises {error!r:.200}"
                self._run.notices.report("error", sentence)
                return _copy(committed), metrics
            # The app takes its own server step from the mean, or also wants the model of only some replies.
            if (self._has_step and call.is_mean) or (withheld and len(call.weights) < len(replies)):
                return model, metrics
            withheld.append(model or before)
            return _copy(committed), metrics

        with intercepting_aggregation(self._strategy, stand_in):
            model, metrics = self._own(number, replies)
        if self._has_state:
            distances = [self._distance(each, before, committed) for each in withheld]
            if distance := self._distance(model or before, before, committed) or min(distances, default=0):
                self._report_distance(number, distance, _largest_change(before, committed))
        if self._task.has_fallback:
            self._change = max(self._change, _largest_change(before, committed))
        return metrics

    def replay(self, number: int, replies: Sequence[Message], committed: ArrayRecord) -> Any:
        """Aggregate this process's replies, which hold the committed arrays, and return the metrics."""
        if replies:
            self.skip()
        notices, method = self._run.notices, term_of(self._strategy, "aggregate_train")
        sent = [weight_of(reply.content, self._run.count_key) for reply in replies]

        def stand_in(call: Aggregation) -> tuple[ArrayRecord, Any]:
            if len(call.weights) < len(sent) or (self._run.is_weighted and sorted(call.weights) != sorted(sent)):
                what = "drops your reply" if len(call.weights) < len(sent) else "changes the weight of your reply"
                notices.report("model", f"your strategy {what} in round {number}, without effect. {_BY_THE_RULE}")
            return _copy(committed), call.metrics()

        try:
            with intercepting_aggregation(self._strategy, stand_in):
                model, metrics = self._own(number, replies)
        except Exception as error:
            if replies:
                raise
            notices.warn(
                "FL-WARN-FLOWER-STRATEGY",
                f"`{method}` raises {type(error).__name__} in rounds in which you do not train",
            )
            return None
        if model and not is_close(model, committed):
            notices.warn(
                "FL-WARN-FLOWER-STRATEGY",
                f"your own `{method}` computes other arrays than the committed model, as it gets only your reply. "
                "They are not used. Save models in `evaluate_fn`, which gets the committed one",
            )
        return metrics

    def skip(self) -> None:
        """Note that the strategy does not get a round's trained arrays."""
        self._has_state = not self._has_step

    @property
    def _largest_step(self) -> float:
        quantisation = self._task.quantisation
        return 2.0 ** -min((f for _, f in quantisation.statistics or ()), default=quantisation.f)

    def _distance(self, model: ArrayRecord, before: ArrayRecord, committed: ArrayRecord) -> float:
        """Return the largest difference of a weight from the committed one; 0 if rounding explains all of them."""
        if model == committed:
            return 0.0
        change = _largest_change(before, committed)
        allowed = min(_TOLERANCE, _SHARE * change) + self._largest_step
        if self._task.has_fallback:
            allowed += self._task.k * _NARROW_STEP * max(change, self._change) * (_MOMENTUM if self._has_step else 1)
        largest = 0.0
        for name, ours in _real_arrays(committed):
            theirs = model[name].numpy() if name in model else None
            if theirs is None or theirs.shape != ours.shape:
                return np.inf
            precision = max(np.finfo(ours.dtype).eps, np.finfo(np.float32).eps)
            distances = np.abs(theirs - ours)
            if not (distances <= allowed + np.abs(ours) * precision * (self._task.k + 1)).all():
                largest = max(largest, float(np.nan_to_num(distances, nan=np.inf, posinf=np.inf).max()))
        return largest

    def _report_distance(self, number: int, distance: float, change: float) -> None:
        cause = _BY_THE_RULE
        if self._task.bits is not None:
            cause += ". `bits` also rounds the updates"
        if self._has_step:
            cause += ". A server step can also enlarge rounding errors, and leaves out BatchNorm's statistics"
        self._run.notices.report(
            "model",
            f"model {number} is not what {name_of(self._strategy)} computes from the round's replies: a weight differs "
            f"by {distance:.2g}, where the round's largest change is {change:.2g}. {cause}",
        )


def _copy(model: ArrayRecord) -> ArrayRecord:
    return ArrayRecord(dict(model))  # The strategy may empty it.


def _real_arrays(model: ArrayRecord) -> Iterator[tuple[str, Array]]:
    arrays = ((name, array.numpy()) for name, array in model.items())
    return ((name, array) for name, array in arrays if array.dtype.kind == "f")


def _largest_change(before: ArrayRecord, after: ArrayRecord) -> float:
    return max(float(np.abs(array - before[name].numpy()).max(initial=0)) for name, array in _real_arrays(after))
