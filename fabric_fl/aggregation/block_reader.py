"""One multi-threaded pass over a round's updates: read, verify and process them block by block."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from types import TracebackType
from typing import Self

import numpy as np

from fabric_fl.aggregation import pipeline, quantisation
from fabric_fl.aggregation.errors import AggregationError
from fabric_fl.aggregation.inputs import RoundInputs, UpdateInput
from fabric_fl.aggregation.masking.sums import masked_group
from fabric_fl.aggregation.pipeline import Step
from fabric_fl.aggregation.quantisation import Quantised, Sums
from fabric_fl.aggregation.robust import Rule
from fabric_fl.aggregation.server_optimizers import server_step
from fabric_fl.aggregation.streams import StartStream, UpdateStream
from fabric_fl.aggregation.values import ValueReader
from fabric_fl.aggregation.weighted_sum import Adder, combined
from fabric_fl.aggregation.wide import WideTensors, bound_of
from fl_chaincode.specification import GROUP_INCOMPLETE, MASK_SUM_INVALID

BLOCK = 1 << 17
"""Maximum block length, in elements, tuned by measurements with 2 to 20 updates.

Longer blocks leave the CPU cache before they are summed. Shorter ones need more calls, and each call may have to wait
for another thread.
"""

SMALL_BLOCK = 1 << 16
"""Maximum block length for small models, so that threads idle less at the start and end of a pass."""

FEW_BLOCKS = 4
"""A model with fewer than this many full-length blocks uses `SMALL_BLOCK`."""

MAX_THREADS = 8
"""Maximum number of threads. Each needs its own buffers, and more would only queue to hash the output."""

MIN_BLOCK = 1 << 11
"""Minimum block length, in elements. Below it, call overhead exceeds computing time."""

BUFFER = 5 << 17
"""Elements that one thread buffers across all updates. With many updates, blocks shrink to fit."""


class UpdatePass:
    """A round's updates and its starting model or server state, opened together and read block by block.

    Attributes:
        layout: Names and shapes of the model's tensors.
        bound: The task's largest magnitude of a value that is not wide.
        wide: The model's wide tensors.
        blocks: Offset and length of each block, in elements. A block is wide either wholly or not at all.
        threads: Number of threads. That many blocks are in progress at once, each in a buffer (see `buffer_index`).
        rows: The participants behind each term of the round's sum: a single participant, or a whole group in a masked
            round.
        num_examples: Number of training examples behind each of these terms.
    """

    def __init__(self, inputs: RoundInputs, updates: Sequence[UpdateInput]) -> None:
        rows = inputs.rows(updates)
        updates = [update for row in rows for update in row]
        self.rows = tuple(tuple(update.participant for update in row) for row in rows)
        self.num_examples = tuple(sum(update.num_examples for update in row) for row in rows)
        self.bound = inputs.bound
        admissible = (update.num_examples for update in updates if 1 <= update.num_examples <= inputs.max_examples)
        quantisation.check_capacity(sum(admissible), inputs.bound)  # Updates with any other count are rejected.
        self.step = server_step(inputs.server)
        with ExitStack() as stack:
            self.start = stack.enter_context(closing(StartStream(inputs)))
            self.layout = self.start.layout
            self.wide = WideTensors(inputs.wide, self.layout)
            if self.start.slots and self.start.slots != tuple(sorted(self.step.slots)):
                slots = f"{', '.join(self.start.slots)}, the task's server step needs {', '.join(self.step.slots)}"
                raise AggregationError(f"the state holds {slots}", code="FL-AGGREGATE-STEP")
            # One thread opens all files: several threads would lose more time to contention than they save.
            self._streams = [
                stack.enter_context(closing(UpdateStream(update, inputs, self.layout))) for update in updates
            ]
            self._readers = [
                ValueReader(stream.read, inputs.header(stream.update).bits, self.wide) for stream in self._streams
            ]
            self._open = stack.pop_all()
        # Whether all updates are valid in the blocks checked so far. Once False, it stays False.
        self._usable = True
        size = self.layout.size
        self.threads = min(pipeline.cores(), MAX_THREADS) if size > SMALL_BLOCK else 1
        max_length = SMALL_BLOCK if size < FEW_BLOCKS * BLOCK else BLOCK
        even = _blocks(size, min(max_length, max(MIN_BLOCK, BUFFER // len(updates))), self.threads)
        self.blocks = [run for block in even for run in self.wide.runs(*block)]
        self._read = self._buffers(len(updates))  # each update's values as stored
        shifts = (reader.shifts for reader in self._readers)
        self._groups = [
            masked_group([update.num_examples for update in row], [next(shifts) for _ in row], self.layout, self.bound)
            for row in (rows if inputs.groups else ())
        ]
        # The terms of the sum: each group's mean in a masked round, and otherwise the updates themselves.
        self._q = self._buffers(len(rows)) if self._groups else self._read
        self._values: list[Quantised] = [np.empty(0, np.int32)] * self.threads
        self._mismasked: set[int] = set()  # the groups with an impossible sum, as indices into `rows`
        self._totals = np.empty((self.threads, even[0][1]), np.int64)
        self._largest = [0] * self.threads
        self._adders = [Adder(len(rows)) for _ in range(self.threads)]

    def _buffers(self, count: int) -> dict[type, Quantised]:
        """Return arrays `[threads, count, elements]` for the longest block of each type of values."""
        longest: dict[type, int] = {}
        for start, length in self.blocks:
            dtype = self.wide.dtype_at(start)
            longest[dtype] = max(length, longest.get(dtype, 0))
        return {dtype: np.empty((self.threads, count, length), dtype) for dtype, length in longest.items()}

    def _block_in(self, buffers: dict[type, Quantised], number: int) -> Quantised:
        start, length = self.blocks[number]
        return buffers[self.wide.dtype_at(start)][self.buffer_index(number), :, :length]

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._open.close()

    def buffer_index(self, number: int) -> int:
        """Return the index of the buffer that holds slice `number` of the model's parameters.

        Slices that are processed at the same time never share a buffer.
        """
        return number % self.threads

    def block_values(self, number: int) -> Quantised:
        """Return the quantised values in slice `number` of the model's parameters, shaped `[rows, elements]`.

        There is one row for each update or, in a masked round, for each masking group. The array is int64 only if a
        wide value exceeds the ordinary bound.
        """
        return self._values[self.buffer_index(number)]

    def sum_block(self, rule: Rule, number: int) -> Sums:
        """Return the updates' sum over slice `number` of the parameters, weighted or trimmed as `rule` requires."""
        q, buffer = self.block_values(number), self.buffer_index(number)
        if rule.trim is not None:
            return rule.trim.total(q)
        if q.dtype == np.int64:
            return combined(rule.weights(self.num_examples), q)
        total = self._totals[buffer, : q.shape[1]]
        self._adders[buffer].add(q.view(np.int32), rule.weights(self.num_examples), total, self._largest[buffer])
        return total

    def run(self, *steps: Step) -> dict[str, str]:
        """Read and check all updates slice by slice, and run `steps` on each slice while every update is valid.

        When this returns, every file that was read matches its digest on the ledger.

        Returns:
            The rejection code of each invalid update, by participant.

        Raises:
            AggregationError: FL-AGGREGATE-UNAVAILABLE, or an error raised by a step.
        """
        reading = [self._read_step(index, reader) for index, reader in enumerate(self._readers)]
        if not self.start.trusted:
            reading.append(Step(lambda number: self.start.verify(number, len(self.blocks))))
        checking = Step(self._check_block, ordered=False)
        try:
            pipeline.run([*reading, checking, *map(self._skip_once_invalid, steps)], len(self.blocks), self.threads)
        except AggregationError:
            self.start.require_verified()  # a wrong base model would explain the error, so report that instead
            raise
        self.start.require_verified()
        for stream in self._streams:
            stream.finish()
        missing = tuple(stream.update.participant for stream in self._streams if stream.missing)
        if missing:
            raise AggregationError(
                f"the updates of {', '.join(missing)} are missing here, or are not the bytes that were revealed",
                code="FL-AGGREGATE-UNAVAILABLE",
                remedy="Fetch them again, from the author's store or from another validator's.",
                participants=missing,
            )
        return self._rejection_codes()

    def _rejection_codes(self) -> dict[str, str]:
        """Return the code of each invalid update. In a masked round, one invalid update invalidates its group."""
        refused = {stream.update.participant: stream.refused for stream in self._streams if stream.refused is not None}
        if self._groups:
            for index, row in enumerate(self.rows):
                if any(participant in refused for participant in row):
                    refused = dict.fromkeys(row, GROUP_INCOMPLETE) | refused
                elif index in self._mismasked:
                    refused |= dict.fromkeys(row, MASK_SUM_INVALID)
        return refused

    def _read_step(self, index: int, reader: ValueReader) -> Step:

        def read(number: int) -> None:
            reader.read(self._block_in(self._read, number)[index])

        return Step(read)

    def _unmask(self, number: int) -> None:
        """Compute each masking group's mean update for slice `number` of the model's parameters.

        Summing the members' masked updates cancels their masks, so a group with a missing or rejected update is
        skipped. A group whose sum honest members could not have produced is marked as invalid.
        """
        start, first = self.blocks[number][0], 0
        for index, (group, row) in enumerate(zip(self._groups, self.rows, strict=True)):
            members = slice(first, first + len(row))
            first += len(row)
            is_complete = all(stream.usable for stream in self._streams[members])
            masked, mean = self._block_in(self._read, number)[members], self._block_in(self._q, number)[index]
            if is_complete and not group.mean(masked, mean, start):
                self._mismasked.add(index)
                self._usable = False

    def _check_block(self, number: int) -> None:
        """Check slice `number` of all updates, and stop further aggregation if any update is missing or invalid.

        In a masked round, each group's masked integers are first summed into the group's mean. In an unmasked round, an
        update is rejected if one of its values exceeds the task's bound.
        """
        if self._groups:
            self._unmask(number)
        q, buffer = self._block_in(self._q, number), self.buffer_index(number)
        self._largest[buffer] = largest = quantisation.max_magnitude(q)
        # Most wide values are small. Within the ordinary bound, their sums fit int64, which is far faster.
        self._values[buffer] = q.astype(np.int32, copy=False) if largest <= self.bound else q
        if largest > bound_of(q, self.bound) and not self._groups:
            for stream, values in zip(self._streams, q, strict=True):
                stream.check(values)
        if not all(stream.usable for stream in self._streams):
            self._usable = False

    def _skip_once_invalid(self, step: Step) -> Step:
        """Wrap a pipeline step so that it does nothing once any update has proved invalid."""

        def work(number: int) -> None:
            if self._usable:
                step.work(number)

        return replace(step, work=work)

    @property
    def updates(self) -> list[UpdateInput]:
        """The round's updates, each with its verified file's inode, size and times, to avoid hashing it again."""
        return [stream.verified() for stream in self._streams]


def _blocks(size: int, max_length: int, threads: int) -> list[tuple[int, int]]:
    """Split `size` elements into (offset, length) blocks of at most `max_length`, spread evenly over the threads."""
    count = threads * max(1, -(-size // (max_length * threads)))
    length = max(1, -(-size // count))
    return [(start, min(length, size - start)) for start in range(0, max(1, size), length)]
