"""Early stopping: decide from the validators' published metrics when a task has trained enough.

A model's metric is the lower median of the values that validators revealed for it, in millionths. It is known once the
model's round is *settled*, that is, scored and paid. Models are judged in order, and the task stops for either reason:

- `target`: the model's metric is at least as good as the target.
- `patience`: this many models in a row have not beaten the best one, or only by less than `min_delta`. A model without
  a metric is not counted. Before version 3 of the rule, it counted as one that does not beat the best.

If `Task.stop.v` is set, very small and very large metrics are compared by their significant digits (metric_digits.py).

Validators reveal metrics after a round's commit, so model j is usually judged when model j + 1 or j + 2 is committed.
The task then finishes with that commit. If a separate rounds:Settle stops it, it finishes when its current round ends.
So the last model need not be the best. The task's `Head` names the best (`best_j`) and the last judged (`counted`).
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from fl_chaincode.records import RUNNING, Head, Model, Settlement, StopSpec, Task
from fl_chaincode.state import KeyReader
from fl_chaincode.training.metric_digits import MILLIONTH, SUFFIX, value_of

TARGET, PATIENCE = "target", "patience"


def advance(state: KeyReader, task: Task, head: Head, settlements: Sequence[Settlement]) -> Head:
    """Apply a task's early stopping rule to each newly settled model, in order; return the task's updated head.

    Args:
        state: the ledger before this transaction.
        task: the task.
        head: the head after this transaction, whose unsettled rounds exclude those that it settles.
        settlements: the settlements of this transaction.
    """
    if task.stop is None:
        return head
    fresh = {settlement.j: settlement for settlement in settlements}
    for j in range(head.counted + 1, head.j + 1):
        settled = fresh.get(j) or _stored_settlement(state, head, j)
        if settled is None:
            break
        metric, exact = task.stop.metric, None
        if task.stop.v is not None and metric + SUFFIX in settled.metrics:
            # `head.best` holds only millionths, so the best model's digits are read from its settlement, if it exists.
            best = head.best_j and (fresh.get(head.best_j) or _stored_settlement(state, head, head.best_j))
            exact = value_of(settled.metrics, metric), value_of(best.metrics, metric) if best else None
        unmeasured = _unmeasured_since_best(state, task.stop, head, settled, fresh)
        head = judge(task.stop, head, j, settled.metrics.get(metric), exact, unmeasured)
    return head


def _unmeasured_since_best(
    state: KeyReader, rule: StopSpec, head: Head, settled: Settlement, fresh: Mapping[int, Settlement]
) -> int:
    """Return how many models after the best one, up to that of `settled`, do not use up the rule's patience.

    Earlier settlements are read only if the answer can end the task.
    """
    since_best = range((head.best_j or 0) + 1, settled.j + 1)
    if (rule.v or 1) < 3 or rule.patience is None or len(since_best) < rule.patience or head.stopped is not None:
        return 0
    if rule.metric not in settled.metrics:  # The models before this one have not used up the patience either.
        return len(since_best)
    earlier = (fresh.get(j) or _stored_settlement(state, head, j) for j in since_best[:-1])
    return sum(each is None or rule.metric not in each.metrics for each in earlier)


def _stored_settlement(state: KeyReader, head: Head, j: int) -> Settlement | None:
    """Read the settlement of the round that produced a task's j-th model; None if there is none yet."""
    model = state.get(Model, head.task, j)  # None if this transaction commits it: it cannot read its own writes.
    return state.get(Settlement, head.task, model.round) if model else None


def judge(
    rule: StopSpec,
    head: Head,
    j: int,
    value: int | None,
    exact: tuple[int | None, int | None] | None = None,
    unmeasured: int = 0,
) -> Head:
    """Apply early stopping to a task's j-th model; return the task's `Head` with the best model and any reason to stop.

    Args:
        rule: The task's early stopping settings.
        head: The task's `Head` record before this model is judged.
        j: The model's number.
        value: The model's metric in millionths; None if no validator revealed it.
        exact: The model's metric and the best metric before it, at the higher precision of `metric_digits.value_of`.
            By default, `value` and `head.best` are compared.
        unmeasured: How many of the models after the best one do not use up the patience.
    """
    # Either way, both numbers are in the unit of `value_of`, in which one millionth is `MILLIONTH`.
    own, best = exact or (None if each is None else each * MILLIONTH for each in (value, head.best))
    if own is not None and _is_better(rule, own, best):
        head = replace(head, best=value, best_j=j)
    reason = None
    if own is not None and _has_reached_target(rule, own):
        reason = TARGET
    elif rule.patience is not None and j - (head.best_j or 0) - unmeasured >= rule.patience:
        reason = PATIENCE
    if head.status == RUNNING and head.stopped is None:
        head = replace(head, stopped=reason)
    return replace(head, counted=j)


def _is_better(rule: StopSpec, value: int, best: int | None) -> bool:
    """Return whether a metric improves on the best so far by at least the early stopping rule's `min_delta`."""
    if best is None:
        return True
    gain = best - value if rule.direction == "min" else value - best
    return gain >= max(1, rule.min_delta * MILLIONTH)  # A tie is no improvement, even if `min_delta` is 0.


def _has_reached_target(rule: StopSpec, value: int) -> bool:
    if rule.target is None:
        return False
    target = rule.target * MILLIONTH
    return value <= target if rule.direction == "min" else value >= target
