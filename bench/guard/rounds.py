"""A task's rounds without a ledger: the product's own guard, quantisation and aggregation, on files in a folder."""

from __future__ import annotations

import logging
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np

from bench.pay.simulation import scratch_folder
from fabric_fl.aggregation import (
    BlobFile,
    ModelBlob,
    RoundInputs,
    Tensors,
    UpdateInput,
    aggregate,
    encode,
    read_model,
    write,
)
from fabric_fl.learning import TrainResult, make_update
from fabric_fl.learning.task_config import with_steps
from fabric_fl.tasks.guard_choice import with_guard
from fabric_fl.tasks.taskfields import NO_RULE, with_defaults
from fl_chaincode.records import Lengths
from fl_chaincode.specification import GuardSpec

Weights = dict[str, np.ndarray]
"""A model's arrays by name. Running statistics have PyTorch's names."""


class Rounds:
    """Aggregates round after round, with the defaults of a task for your own code.

    Attributes:
        weights: The newest model.
        digest: Its digest.
        found: What the guard has found in each round; empty without a guard.
    """

    def __init__(
        self,
        first: Weights,
        folder: Path,
        *,
        has_guard: bool,
        server: Mapping[str, Any] | None,
        steps: int | None,
        rule: Mapping[str, Any],
    ) -> None:
        blob = ModelBlob(Tensors.in_order(first.items()))
        model = {"kind": "torch", "architecture": "{}"}
        given = {"trainers": [], "model": model, "aggregation": dict(rule), "server": dict(server or {})}
        spec = with_defaults(given) | {"config": with_steps(None, steps)}
        self._spec = with_guard(spec, encode(blob), None if has_guard else False)
        self._folder, self._number = folder, 0
        self._model: BlobFile = write(blob, folder / "first")
        self._state: BlobFile | None = None
        self.weights, self.digest = first, self._model.digest
        self.found: list[Lengths] = []

    @property
    def has_left_out(self) -> bool:
        """Whether the guard has left out any update. If not, the task has the same bytes as without it."""
        return any(found.suspects for found in self.found)

    def add(self, trained: Mapping[str, tuple[Weights, int]]) -> None:
        """Make the next model from each member's trained weights and its number of examples."""
        self._number += 1
        folder, spec = self._folder / str(self._number), self._spec
        folder.mkdir()
        updates = (self._send(member, *result, folder) for member, result in trained.items())
        inputs = RoundInputs(
            task="guard",
            round=self._number,
            attempt=1,
            base=self.digest,
            model=self._model,
            state=self._state,
            updates=tuple(filter(None, updates)),
            **spec["quantisation"],
            max_examples=spec["max_examples"],
            server=spec["server"],
            rule=spec["aggregation"],
            guard=GuardSpec.from_json(spec["guard"]) if "guard" in spec else None,
            lengths=self.found[-1] if self.found else None,
        )
        if not inputs.updates:
            return
        result = aggregate(inputs, folder)
        if self._state is not None:
            shutil.rmtree(self._state.path.parent)
        self._model, self._state, self.digest = result.model, result.state, result.model.digest
        arrays = read_model(result.model.path, result.model.digest, result.model.size).tensors.arrays()
        self.weights = dict(zip(self.weights, arrays, strict=True))
        self.found += [result.lengths] if result.lengths else []

    def _send(self, member: str, weights: Weights, examples: int, folder: Path) -> UpdateInput | None:
        """Write a member's update. A job would stop at NaN; one that accepts clipping sends anything else."""
        delta = Tensors.in_order((name, self.weights[name] - array) for name, array in weights.items())
        if not all(np.isfinite(array).all() for array in delta.arrays()):
            return None
        about = {"task": "guard", "round": self._number, "participant": member, "base": self.digest}
        file = write(make_update(TrainResult(delta, examples), **about, **self._spec["quantisation"]), folder / member)
        return UpdateInput(member, file.path, file.digest, file.size, examples)


@contextmanager
def task(
    first: Weights,
    *,
    has_guard: bool,
    server: Mapping[str, Any] | None = None,
    steps: int | None = None,
    rule: Mapping[str, Any] = NO_RULE,
) -> Iterator[Rounds]:
    """Yield the rounds of a new task, and remove its files afterwards."""
    logging.getLogger("fabric_fl.aggregation.quantisation").setLevel(logging.ERROR)  # Mistakes are clipped often.
    with scratch_folder() as folder:
        yield Rounds(first, Path(folder), has_guard=has_guard, server=server, steps=steps, rule=rule)
