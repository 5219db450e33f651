"""Fetch a task's committed models from the blob stores, and verify them against the digests on the ledger."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from fabric_fl.aggregation import BlobFile, Layout, ModelBlob, Tensors, read_model, state_size
from fabric_fl.blobs import BlobMissingError, BlobReader, BlobUnavailableError
from fabric_fl.ledger import FLLedger
from fl_chaincode.records import Lengths, Model, Task
from hlf.osutil import scheduler
from hlf.osutil.polling import retry_on

_GRACE_S = 10.0  # Validators publish a model after its commit, so an early reader may have to wait for it.
_POLL_S = 0.05
_TURN_S = 2.0
"""Seconds to wait for the preferred store to have a blob, before all stores are tried."""
_EXTRA_CACHED_RECORDS = 20
"""Number of model records that are cached in addition to those of the last `horizon_rounds` rounds."""


@dataclass(frozen=True)
class CommittedModel:
    """A model that the ledger holds as committed.

    Attributes:
        task: the task it belongs to.
        number: its position among the task's committed models; 0 is the initial model.
        digest: SHA-256 of its blob, as on the ledger.
        weights: its tensors, float32, in the model's order.
        tensors: an alias of `weights`, as in the `model` that a trainer's methods receive.
        lengths: what the task's guard had found up to this model, if it was read for a task that continues from it.
    """

    task: Task
    number: int
    digest: str
    weights: ModelBlob
    lengths: Lengths | None = field(default=None, compare=False)

    @property
    def tensors(self) -> Tensors:
        """The model's tensors, by name."""
        return self.weights.tensors

    def __repr__(self) -> str:
        return f"CommittedModel({self.task.id!r}, number={self.number}, digest={self.digest[:12]}…)"


@dataclass(frozen=True)
class ModelFiles:
    """A model as verified local files: what a round starts from.

    Attributes:
        number: its position among the task's committed models; 0 is the initial model.
        model: the float32 weights.
        state: the server step's float64 state; None for the initial model, in which case the state is derived from the
            weights.
    """

    number: int
    model: BlobFile
    state: BlobFile | None


class CommittedModels:
    """Read the committed models of one task: their ledger records, weights and server state.

    Args:
        ledger: the contract, which records the models' digests.
        reader: fetches and verifies blobs.
        task: the task's record.
        patience: seconds to wait for a committed model that is not in any store yet.
    """

    def __init__(self, ledger: FLLedger, reader: BlobReader, task: Task, *, patience: float = _GRACE_S) -> None:
        self._ledger = ledger
        self._reader = reader
        self._task = task
        self._patience = patience
        self._records: dict[int, Model] = {}
        self._layout: Layout | None = None

    def record(self, number: int) -> Model:
        """Return the ledger's record of a model, without marks of revoked data. It never changes, and is cached.

        Raises:
            LedgerRefused: there is no such model.
        """
        if number not in self._records:
            self.cache_record(self._ledger.unmarked().model(self._task.id, number))
        return self._records[number]

    def cache_record(self, record: Model) -> None:
        """Cache a model's record that another query returned, to save a ledger query."""
        self._records.setdefault(record.j, record)
        # Keep the cache of a long task small.
        if len(self._records) > self._task.horizon_rounds + _EXTRA_CACHED_RECORDS:
            del self._records[min(number for number in self._records if number not in (0, record.j))]

    def newest_known(self) -> CommittedModel:
        """Fetch the newest model whose record is cached, or else the initial one, without asking the ledger."""
        number = max(self._records, default=0)
        digest = self._records[number].digest if number else self._task.model.initial
        return CommittedModel(self._task, number, digest, self.read(number))

    def layout(self, number: int) -> Layout:
        """Return the tensor names and shapes that all models of the task share; the first call reads model `number`.

        Raises:
            BlobUnavailableError: no store that this organisation can read has the model.
        """
        if self._layout is None:
            self._layout = self.read(number).layout
        return self._layout

    def sources(self, authors: Iterable[str]) -> tuple[str, ...]:
        """Return the MSP IDs whose blob stores to try for a blob: its authors first, then the task's validators."""
        return tuple(dict.fromkeys((*authors, *self._task.validators)))

    def weights(self, number: int) -> BlobFile:
        """Fetch the weights of model `number` as a verified local file; 0 is the initial model.

        Raises:
            BlobUnavailableError: no store that this organisation can read has the model.
            LedgerRefused: there is no such model.
        """
        spec = self._task.model
        if number == 0:
            return self._fetch_blob(spec.initial, spec.size, [self._task.sponsor])
        record = self.record(number)
        # every model of a task has the initial one's layout, and so its size
        return self._fetch_blob_with_retry(record.digest, spec.size, record.attested_by)

    def read(self, number: int) -> ModelBlob:
        """Fetch the weights of model `number`, and read them into memory.

        Raises:
            The same errors as the method `weights`.
        """
        file = self.weights(number)
        return read_model(file.path, file.digest, file.size, file.verified)

    def files(self, number: int) -> ModelFiles:
        """Fetch the weights of model `number` and the server optimizer's state, as verified local files.

        Raises:
            BlobUnavailableError: no store that this organisation can read has the model.
            LedgerRefused: there is no such model.
        """
        model = self.weights(number)
        record = self.record(number)
        if record.state is None:
            return ModelFiles(number, model, None)
        size = state_size(self.layout(number), self._task.server.to_json())
        return ModelFiles(number, model, self._fetch_blob_with_retry(record.state, size, record.attested_by))

    def _fetch_blob_with_retry(self, digest: str, size: int, authors: Sequence[str]) -> BlobFile:
        """Fetch a committed blob, and retry for a while if no store has it yet.

        Each organisation that did not compute the blob prefers a different author's store, which spreads the traffic.
        It waits briefly for that store, because otherwise all would download from the author that publishes first.
        """
        task = self._task
        turn_ends = scheduler.monotonic() + min(_TURN_S, self._patience)
        authors = self._reader.spread(authors, {*task.trainers, *task.validators} - set(authors))
        while authors and self._reader.is_remote(authors[0]) and scheduler.monotonic() < turn_ends:
            try:
                return self._fetch_from(digest, size, authors[:1])
            except BlobUnavailableError as error:
                if error.reasons.get(authors[0]) != BlobMissingError.code:
                    break
            scheduler.sleep(_POLL_S)
        return retry_on(BlobUnavailableError, lambda: self._fetch_blob(digest, size, authors), _POLL_S, self._patience)

    def _fetch_blob(self, digest: str, size: int, authors: Iterable[str]) -> BlobFile:
        """Fetch a blob by its digest from its authors' or the validators' stores, as a verified local file."""
        return self._fetch_from(digest, size, self.sources(authors))

    def _fetch_from(self, digest: str, size: int, sources: Iterable[str]) -> BlobFile:
        path = self._reader.fetch(digest, size, sources)
        return BlobFile(path, digest, size, self._reader.verified(digest))
