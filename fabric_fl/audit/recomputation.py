"""A round's sum and model, computed again from the revealed updates: from those that went in, or from any others."""

from __future__ import annotations

import shutil
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Self, TypeAlias

import numpy as np

from fabric_fl.aggregation import (
    AggregationError,
    AggregationResult,
    BlobError,
    BlobFile,
    Layout,
    RoundInputs,
    UpdateInput,
    aggregate,
    header_of,
    read_model,
    server_step,
)
from fabric_fl.aggregation.codec import DTYPES, model_header, state_header
from fabric_fl.aggregation.header import Header
from fabric_fl.aggregation.inputs import expected_header
from fabric_fl.audit.finding import Finding
from fabric_fl.blobs import BlobReader, BlobUnavailableError
from fabric_fl.learning.registry import imported, kind_of, pieces_of
from fabric_fl.ledger.status import SubmittedUpdate
from fabric_fl.ledger.weights import Weights
from fabric_fl.models import CommittedModels
from fl_chaincode.records import Model, Round, Task

Files: TypeAlias = tuple[BlobFile, BlobFile | None]
"""A model and the server step's state; None for the initial model, from which it is made."""

_OWN = {f"FL-AGGREGATE-{kind}" for kind in ("FLUSH-TO-ZERO", "STORAGE", "THREADS", "UNAVAILABLE")}
"""Errors that are the fault of this machine, not of a participant."""
_CHUNK = 1 << 20  # bytes
_LOST = Finding("blob", None, "the model before it has expired or cannot be read")


@dataclass(frozen=True)
class Means:
    """What every round of a task is computed again with.

    Attributes:
        layout: Names and shapes of every model of the task.
    """

    task: Task
    models: CommittedModels
    reader: BlobReader
    layout: Layout
    weights: Weights


class Recomputation:
    """One round, for each set of updates that is asked for.

    Args:
        means: Of the task.
        round_: The round.
        start: Where it starts, or why it cannot be computed.
        updates: All that the ledger has of it.
        directory: Where outputs go.
    """

    def __init__(
        self, means: Means, round_: Round, start: Files | Finding, updates: Iterable[SubmittedUpdate], directory: Path
    ) -> None:
        self._means = means
        self._round = round_
        self._start = start
        self._updates = tuple(updates)
        self._directory = directory
        self._found: dict[tuple[str, ...], AggregationResult | Finding] = {}

    @property
    def revealed(self) -> tuple[str, ...]:
        return tuple(sorted(update.participant for update, reveal in self._updates if reveal is not None))

    def of(self, participants: Iterable[str]) -> AggregationResult | Finding:
        """Return the result of these participants' updates, or a finding that says why there is none.

        A finding of the kind `blob` means that nobody can say. Only the first result leaves its files.

        Raises:
            AggregationError: This process cannot compute it, or cannot write what it computes.
        """
        wanted = tuple(sorted(participants))
        if wanted not in self._found:
            self._found[wanted] = self._compute(wanted)
        return self._found[wanted]

    def _compute(self, participants: tuple[str, ...]) -> AggregationResult | Finding:
        if isinstance(self._start, Finding):
            return self._start
        folder = self._directory / str(len(self._found))
        folder.mkdir(parents=True, exist_ok=True)
        try:
            inputs = round_inputs(self._means, self._round, self._updates, participants, self._start)
            result = aggregate(inputs, folder)
        except BlobUnavailableError as error:
            return Finding("blob", None, f"a blob has expired or cannot be read: {error.message}")
        except AggregationError as error:
            if error.code in _OWN:
                raise
            return Finding("result", None, f"the included updates cannot be summed: {error}")
        except BlobError as error:  # of what it starts from; updates that are not valid are refused
            return Finding("result", None, f"the model before it is not valid: {error}")
        if self._found:  # only the first is gone on from; an attestation can name any updates, as often as it likes
            shutil.rmtree(folder)
        return result


def round_inputs(
    means: Means, round_: Round, updates: Iterable[SubmittedUpdate], participants: Iterable[str], start: Files
) -> RoundInputs:
    """Return what validators sum of these participants' updates, on top of these model and state files.

    Raises:
        BlobUnavailableError: An update is not to be had.
    """
    task, wanted, groups = means.task, frozenset(participants), means.weights.of(round_)
    inputs, pieces = [], pieces_of(task, round_)
    for update, reveal in updates:
        if reveal is None or update.participant not in wanted:
            continue
        header = expected_header(task, round_, update.participant, reveal.num_examples)
        path = None
        expected = header_of(header, means.layout, task.quantisation.bound, groups, pieces)
        if expected and reveal.size == expected.file_size:  # nobody ever read an update of another size
            sources = means.models.sources([update.participant, *round_.validators])
            path = means.reader.fetch(reveal.digest, reveal.size, sources)
        inputs.append(UpdateInput(update.participant, path, reveal.digest, reveal.size, reveal.num_examples))
    return RoundInputs(
        task=task.id,
        round=round_.number,
        attempt=round_.attempt,
        base=round_.base,
        model=start[0],
        state=start[1],
        updates=tuple(inputs),
        f=task.quantisation.f,
        bound=task.quantisation.bound,
        max_examples=task.max_examples,
        server=task.server.to_json(),
        rule=task.aggregation.to_json(),
        groups=groups,
        pieces=pieces,
        is_salted=round_.sending is not None,
    )


def are_model(files: Files, task: Task, layout: Layout) -> bool:
    """Return whether a round of the task can start from these files, of which only the digests are certain."""
    model, state = files
    if not _is(model, model_header(layout)):
        return False
    return state is None or _is(state, state_header(layout, server_step(task.server.to_json()).slots))


def _is(file: BlobFile, header: Header) -> bool:
    """Return whether a file is of this header, and finite; in constant memory."""
    prefix = header.encode()
    if file.size != header.file_size:
        return False
    with file.path.open("rb") as opened:
        if opened.read(len(prefix)) != prefix:
            return False
        while data := opened.read(_CHUNK):
            if not np.isfinite(np.frombuffer(data, DTYPES[header.dtype])).all():
                return False
    return True


@dataclass(frozen=True)
class Start:
    """What a round, or the task's creation, left for the next rounds.

    Attributes:
        digest: Of the model that the ledger names.
        committed: That model and its state; or why they are not to be had: a finding of the kind `blob`, or of another
            where the right bytes are not a model, or not a state.
        recomputed: What the replay reached in its place.
    """

    digest: str
    committed: Files | Finding
    recomputed: Files | None = None

    @classmethod
    def after(cls, means: Means, record: Model, outcome: AggregationResult | Finding) -> Self:
        """Return where rounds start after a committed one, of which the replay reached this."""
        if isinstance(outcome, Finding):
            return cls(record.digest, _committed(means, record))
        files = outcome.model, outcome.state
        if (outcome.model.digest, outcome.state.digest) == (record.digest, record.state):
            return cls(record.digest, files, files)
        return cls(record.digest, _committed(means, record), files)

    @classmethod
    def committed_by(cls, means: Means, record: Model) -> Self:
        """Return where rounds start after a committed one that is not recomputed."""
        return cls(record.digest, _committed(means, record))

    def of(self, base: str) -> Files | Finding:
        """Return what a round with this base starts from, or why it cannot be recomputed."""
        if self.recomputed is not None and base == self.recomputed[0].digest:
            # the ledger can name a right model and a wrong state
            lying = base == self.digest and not isinstance(self.committed, Finding)
            return self.committed if lying else self.recomputed
        if base != self.digest:
            return Finding("base", None, f"it starts from {base}, and the model before it is {self.digest}")
        if isinstance(self.committed, Finding) and self.committed.what != "blob" and self.recomputed is not None:
            return self.recomputed
        return self.committed


def _committed(means: Means, record: Model) -> Files | Finding:
    try:
        committed = means.models.files(record.j)
    except BlobUnavailableError:
        return _LOST
    except BlobError as error:
        return Finding("base", None, f"the model before it is not valid: {error.message}")
    files = committed.model, committed.state
    if not are_model(files, means.task, means.layout):
        message = "what was committed before it is not a model of this task, or not a state of its server step"
        return Finding("base", None, message)
    return files


def check_by_kind(task: Task, before: Files | Finding, result: AggregationResult | Finding) -> Iterator[Finding]:
    """Yield a finding if the task's kind says that a round's model cannot follow from the one before it.

    The sum may be right all the same: for example, an organisation may have sent other trees than the others.
    """
    replay = kind_of(task.model.kind).replay
    if not replay or task.data is None or isinstance(before, Finding) or isinstance(result, Finding):
        return
    models = (read_model(file.path, file.digest, file.size, file.verified) for file in (before[0], result.model))
    if difference := imported(replay)(task, *models):
        yield Finding("model", None, difference)
