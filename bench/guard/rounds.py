"""A task's rounds without a ledger: the product's own guard, quantisation and aggregation, on files in a folder.

In a masked task, all members form one group. Their masks would cancel, so these are zero.
"""

from __future__ import annotations

import logging
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from bench.pay.simulation import scratch_folder
from fabric_fl.aggregation import (
    BlobFile,
    ModelBlob,
    RoundInputs,
    Tensors,
    UpdateHeader,
    UpdateInput,
    aggregate,
    encode,
    read_model,
    write,
)
from fabric_fl.aggregation.magnitudes import MaskedGuard, MeasuredUpdate, first_lengths
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.weighting import UpdateWeighting, masked_blob
from fabric_fl.learning import TrainResult, make_update
from fabric_fl.learning.task_config import with_steps
from fabric_fl.tasks.guard_choice import with_guard
from fabric_fl.tasks.taskfields import NO_RULE, with_defaults
from fabric_fl.tasks.value_range import with_range
from fl_chaincode.records import Lengths
from fl_chaincode.specification import GuardSpec, QuantisationSpec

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
        is_masked: bool,
        server: Mapping[str, Any] | None,
        steps: int | None,
        rule: Mapping[str, Any],
    ) -> None:
        blob = ModelBlob(Tensors.in_order(first.items()))
        model = {"kind": "torch", "architecture": "{}"}
        given = {"trainers": [], "model": model, "aggregation": dict(rule), "server": dict(server or {})}
        spec = with_defaults(given) | {"config": with_steps(None, steps)}
        spec["masking"] = {"groups": 1} if is_masked else None
        spec["quantisation"] = with_range(spec, encode(blob), is_named=False)
        self._spec = with_guard(spec, encode(blob), None if has_guard else False)
        self._guard = GuardSpec.from_json(self._spec["guard"]) if "guard" in self._spec else None
        self._quantisation = QuantisationSpec.from_json(spec["quantisation"])
        self._examples: dict[str, int] = {}
        self._folder, self._number = folder, 0
        self._model: BlobFile = write(blob, folder / "first")
        self._state: BlobFile | None = None
        self.weights, self.digest = first, self._model.digest
        self.found: list[Lengths] = []

    @property
    def has_left_out(self) -> bool:
        """Whether the guard has left out or shortened any update. If not, the task has the same bytes as without it."""
        return any(found.shortened if self._spec["masking"] else found.suspects for found in self.found)

    @property
    def named(self) -> set[str]:
        """The members of whose overlong updates the jobs would warn."""
        return {member for found in self.found for member in (*found.overlong, *(found.shortened or ()))}

    def add(self, trained: Mapping[str, tuple[Weights, int]]) -> None:
        """Make the next model from each member's trained weights and its number of examples."""
        self._number += 1
        folder, spec = self._folder / str(self._number), self._spec
        folder.mkdir()
        results = {member: TrainResult(self._change(weights), count) for member, (weights, count) in trained.items()}
        results = {member: result for member, result in results.items() if np.isfinite(result.delta.flat()).all()}
        if not results:  # A job stops at NaN. One that accepts clipping sends anything else.
            return
        inputs = RoundInputs(
            task="guard",
            round=self._number,
            attempt=1,
            base=self.digest,
            model=self._model,
            state=self._state,
            updates=(),
            **spec["quantisation"],
            max_examples=spec["max_examples"],
            server=spec["server"],
            rule=spec["aggregation"],
            guard=self._guard,
            lengths=self.found[-1] if self.found else None,
        )
        result = aggregate((self._masked if spec["masking"] else self._plain)(inputs, results, folder), folder)
        if self._state is not None:
            shutil.rmtree(self._state.path.parent)
        self._model, self._state, self.digest = result.model, result.state, result.model.digest
        arrays = read_model(result.model.path, result.model.digest, result.model.size).tensors.arrays()
        self.weights = dict(zip(self.weights, arrays, strict=True))
        self.found += [result.lengths] if result.lengths else []

    def _change(self, weights: Weights) -> Tensors:
        return Tensors.in_order((name, self.weights[name] - array) for name, array in weights.items())

    def _plain(self, inputs: RoundInputs, results: Mapping[str, TrainResult], folder: Path) -> RoundInputs:
        """Write the members' updates, and return the round's inputs with them."""
        about, updates = {"task": inputs.task, "round": inputs.round, "base": inputs.base}, []
        for member, result in results.items():
            file = write(
                make_update(result, participant=member, **about, **self._spec["quantisation"]), folder / member
            )
            updates.append(UpdateInput(member, file.path, file.digest, file.size, result.num_examples))
        return replace(inputs, updates=tuple(updates))

    def _masked(self, inputs: RoundInputs, results: Mapping[str, TrainResult], folder: Path) -> RoundInputs:
        """Write the members' updates as their jobs would shorten and weight them, and return the inputs with them."""
        group, updates = {member: result.num_examples for member, result in results.items()}, []
        deltas = {member: result.delta for member, result in results.items()}
        self._examples |= group
        if self._guard is not None:
            measured = {each: MeasuredUpdate(deltas[each], self._guard, self._quantisation, None) for each in deltas}
            magnitudes = {member: own.magnitudes for member, own in measured.items()}
            before = inputs.lengths or first_lengths(self._guard, magnitudes)
            guard = MaskedGuard(self._guard, inputs.f, self._examples, before)
            for member, own in measured.items():
                if verdict := guard.verdict(member, own.magnitudes):
                    deltas[member] = own.shortened(verdict.limit)
            inputs = replace(inputs, lengths=before, examples=self._examples, magnitudes=magnitudes)
        for member, count in group.items():
            header = UpdateHeader(inputs.task, inputs.round, member, inputs.base, count, inputs.f)
            weighting = UpdateWeighting(count, sum(group.values()), inputs.f, inputs.bound, inputs.rule, inputs.wide)
            file = write(masked_blob(header, weighting, deltas[member], PairMask((), ())), folder / member)
            updates.append(UpdateInput(member, file.path, file.digest, file.size, count))
        return replace(inputs, updates=tuple(updates), groups=(group,))


@contextmanager
def task(
    first: Weights,
    *,
    has_guard: bool,
    is_masked: bool = False,
    server: Mapping[str, Any] | None = None,
    steps: int | None = None,
    rule: Mapping[str, Any] = NO_RULE,
) -> Iterator[Rounds]:
    """Yield the rounds of a new task, and remove its files afterwards."""
    logging.getLogger("fabric_fl.aggregation.quantisation").setLevel(logging.ERROR)  # Mistakes are clipped often.
    with scratch_folder() as folder:
        yield Rounds(
            first, Path(folder), has_guard=has_guard, is_masked=is_masked, server=server, steps=steps, rule=rule
        )
