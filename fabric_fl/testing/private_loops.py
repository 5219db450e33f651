"""`check_private_loop`: measure whether one record changes other records' gradients in a user's own loop.

The checks of `job.private` cannot see what a loop does with a batch before the first trained layer. This call can,
because it runs the loop again with other records. In a task, that would advance the loop's schedules and logs.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError, ModelError
from fabric_fl.learning.own_code.examples import count_examples
from fabric_fl.learning.own_code.job import Job
from fabric_fl.learning.own_code.models import is_builder, weights_in, weights_of
from fabric_fl.learning.own_code.signatures import Fit
from fabric_fl.learning.own_code.torch_weights import TorchWeights
from fabric_fl.learning.seeding import seeded
from fabric_fl.learning.torch.private_checks import require_opacus
from fabric_fl.learning.torch.private_round import records_at_once
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.tasks.arguments import draft_of
from fabric_fl.testing.measured_round import MeasuredRound, same_noise_for_each_row
from fl_chaincode import canonical
from fl_chaincode.training.spec_parser import specification

_SIZES = (32, 3, 16, 4, 8, 3, 6, 4)  # of the batches. In a small one, even a weak influence of one record shows.
_SMALL = 4  # Batches may always have so many records. Their sizes must differ, or a constant may be taken for the size.
_TOLERANCE = 1e-4  # A gradient that has moved by less than this share of its length was only rounded differently.
_UNSEEN = (
    "This check cannot see what happens to the data before `job.private`, what only other records, later steps or "
    "later rounds cause, or rounding on other hardware."
)
_RANDOM = (
    ". The loop also draws random numbers. If it sorts or pads the batch first, they may be the only cause, and the "
    "loop may be correct: turn them off for this check. If the finding stays,"
)


def check_private_loop(model: Any, data: Any, *, fit: Fit, examples: int | None = None, **fields: Any) -> str:
    """Check that replacing or removing one record changes no other record's gradient in a loop with `job.private`.

    The call needs no network, and sends nothing. It calls `fit` up to six times, with eight batches of up to 32
    records. The model, and an optimizer or schedule that `fit` reuses, get their state back afterwards.

    Args:
        model: A PyTorch module, or a function that builds it, as for `Participant.train`.
        data: An organisation's training data, with at least five records.
        fit: As for `Participant.train`.
        examples: The number of records, if they cannot be counted in `data`.
        fields: Fields of the task that `fit` reads, such as `config` or `training`, as for `Participant.create_task`.

    Returns:
        A text that says what was measured, and what this check cannot see.

    Raises:
        AssertionError: A record changes another's gradient, or the loop cannot be measured.
        FabricFLError: A task with `privacy` would reject the model or the loop.
    """
    with seeded(0):
        loop = _Loop(model() if is_builder(model) else model, data, fit, examples, fields)
    samples, replaced, removed = _neighbouring_samples(loop.records, loop.largest_batch)
    loop.run(samples)  # This run has dropout and compiled code, and so fails if a task would.
    widths: list[int] = []
    with _without_warnings(), torch.compiler.set_stance("force_eager"), same_noise_for_each_row(widths):
        usual = loop.run(samples)
        usual_widths = widths.copy()

        def is_different(seed: int) -> bool:
            return any(map(_count_new, loop.run(samples, seed), usual))

        after_replacing = loop.run(replaced)
        changed = list(map(max, map(_count_new, after_replacing, usual), map(_count_new, usual, after_replacing)))
        widths.clear()
        shifted = list(map(_count_new, loop.run(removed), usual))
        is_drawn_by_position = widths != usual_widths  # The batch may be the last axis of the noise.
        has_finding = max(changed) > 1 or any(shifted)
        if has_finding and is_different(seed=0):
            raise AssertionError(
                "The loop cannot be measured, because two runs with the same records and seeds give other gradients. "
                "Draw random numbers from the global generators or from `job.seed`, and keep no state outside `fit`."
            )
        is_random = has_finding and (is_drawn_by_position or is_different(seed=1))
    if max(changed) > 1:
        raise AssertionError(_finding("Replacing", [count - 1 for count in changed], samples, is_random=is_random))
    if any(shifted) and not is_random:
        raise AssertionError(_finding("Removing", shifted, samples))
    if not any(changed):
        raise AssertionError(
            "The loop cannot be measured, because replacing a record changed no gradient, not even its own. Train on "
            "the batches of `job.private`, and pass records that differ."
        )
    tried = (
        f"one record changed no other record's gradient, in {len(samples)} batches of up to {len(samples[0])} records."
    )
    if any(shifted):
        return f"Replacing {tried} Removing one shifts the loop's random numbers, so it cannot be measured.\n{_UNSEEN}"
    return f"Replacing or removing {tried}\n{_UNSEEN}"


class _Loop:
    """A user's `fit` with its module and data, which runs as in the first round of a task with `privacy`."""

    def __init__(self, net: Any, data: Any, fit: Fit, examples: int | None, fields: dict[str, Any]) -> None:
        weights = weights_in(net)
        if obstacle := weights.noise_obstacle():
            raise ModelError(obstacle, code="FL-PRIVACY-TRAINER", remedy="See `fabric-fl docs own-code-rules`.")
        assert isinstance(weights, TorchWeights)  # Every other model has an obstacle.
        require_opacus(net)
        self.records = examples or count_examples(data) or 0
        if self.records <= _SMALL:
            raise DataError(
                f"`check_private_loop` needs {_SMALL + 1} records or more, and has counted {self.records}",
                code="FL-DATA-EMPTY",
                remedy="Pass an organisation's data. If they cannot be counted, give their number as `examples=`.",
            )
        self.largest_batch = max(_SMALL, records_at_once([part.value for part in weights.sent]))
        fields = {"id": "check", "trainers": ["Org1MSP"], "purpose": "check", "privacy": {"noise": 1}} | fields
        described = weights_of(net, send=weights.class_weights())  # A task with `privacy` has no local arrays.
        spec = specification("task", canonical.encode(draft_of(described, fields).spec).decode())
        self._task = replace(TrainingTask.from_spec(spec), epochs=1)
        self._weights, self._fit = weights, fit
        self._job = Job.of(self._task, 0, weights.device, self.records, data=data, examples=self.records)

    def run(self, samples: Sequence[Array], seed: int = 0) -> list[Array]:
        """Take a step for each sample of records, undo them all, and return the fingerprints of their gradients."""
        fingerprints: list[Array] = []
        measured = partial(MeasuredRound, samples=samples, seed=seed, fingerprints=fingerprints)
        with seeded(seed), self._weights.preserved(), ExitStack() as undo:
            undo.callback(self._weights.reset_training)
            self._weights.train(self._fit, replace(self._job, seed=seed), self._task, measured)
        return fingerprints


def _neighbouring_samples(records: int, largest: int) -> tuple[list[Array], list[Array], list[Array]]:
    """Return the indices of some batches, the same with one record of each replaced, and with that record removed."""
    generator = np.random.default_rng(0)
    samples, replaced, removed = [], [], []
    for size in _SIZES:
        other, *rows = generator.choice(records, min(size, largest, records - 1) + 1, replace=False)
        sample = np.sort(rows)
        is_kept = sample != rows[0]
        samples.append(sample)
        replaced.append(np.where(is_kept, sample, other))
        removed.append(sample[is_kept])
    return samples, replaced, removed


def _count_new(gradients: Array, known: Array) -> int:
    """Return how many gradients are not among the known ones, in any order, because a loop may sort its batch."""
    lengths = np.linalg.norm(known, axis=1)
    limits = _TOLERANCE * np.maximum(lengths, np.median(lengths))
    is_free = np.ones(len(known), bool)
    for gradient in gradients:
        distances = np.linalg.norm(known - gradient, axis=1)
        if len(near := np.flatnonzero(is_free & (distances <= limits))):
            is_free[near[distances[near].argmin()]] = False
    return len(gradients) - int((~is_free).sum())


def _finding(change: str, counts: Sequence[int], samples: Sequence[Array], *, is_random: bool = False) -> str:
    step = int(np.argmax(counts))
    return (
        f"{change} one of {len(samples[step])} records changed the gradient of {counts[step]} of the others"
        f"{_RANDOM if is_random else ', so'} a "
        "task's epsilon would not hold for this loop. Compute each record's input and loss from that record only, and "
        "take their plain mean. `fabric-fl docs own-code-rules` lists the usual causes, such as mixup."
    )


@contextmanager
def _without_warnings() -> Iterator[None]:
    """Log none of the warnings about a loop, which its first run has already given."""
    logger = logging.getLogger("fabric_fl.learning")
    level = logger.level
    logger.setLevel(logging.ERROR)
    try:
        yield
    finally:
        logger.setLevel(level)
