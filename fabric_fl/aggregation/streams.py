"""Read updates, and a round's starting model and optimiser state, block by block to keep memory use constant."""

from __future__ import annotations

import hashlib
import os
from dataclasses import replace
from functools import lru_cache
from io import FileIO

import numpy as np

from fabric_fl.aggregation import quantisation
from fabric_fl.aggregation.blob_writer import CopyFile
from fabric_fl.aggregation.codec import DTYPES, read_layout, with_any_salt
from fabric_fl.aggregation.errors import BOUND, HEADER, SIZE, AggregationError, BlobError
from fabric_fl.aggregation.files import BlobFile, Fingerprint, fingerprint, open_blob, read_into
from fabric_fl.aggregation.header import Header, decode_header, header_length
from fabric_fl.aggregation.inputs import RoundInputs, UpdateInput
from fabric_fl.aggregation.quantisation import Float64, Quantised
from fabric_fl.aggregation.server_optimizers import ServerStep, State
from fabric_fl.aggregation.tensors import Layout
from fabric_fl.aggregation.wide import bound_of
from hlf.osutil import portability

_CHUNK = 1 << 18  # bytes


class UpdateStream:
    """One update, hashed, copied and checked in the same pass that reads it.

    Attributes:
        update: The update's path, digest and size.
        refused: The rejection code, once the content has proved invalid. Every validator gets the same code.
        missing: Whether the file is absent or does not match the digest on the ledger.

    Raises:
        AggregationError: The local copy cannot be written.
    """

    def __init__(self, update: UpdateInput, inputs: RoundInputs, layout: Layout) -> None:
        self.update = update
        self.refused: str | None = None
        self.missing = False
        self._inputs = inputs
        self._trusted = False
        self._found: Fingerprint | None = None
        self._copied: Fingerprint | None = None
        self._hash = hashlib.sha256()
        self._file: FileIO | None = None
        self._copy: CopyFile | None = None
        try:
            self._open_and_check_header(layout)
        except BaseException:
            self.close()
            raise

    def _open_and_check_header(self, layout: Layout) -> None:
        """Open the update's file, and mark the update as missing or rejected if its size or header is wrong."""
        update, inputs = self.update, self._inputs
        # Apart from the salt, only one header and size are valid, so an untrusted header is compared, never parsed.
        expected = inputs.file_header(update, layout)
        if expected is None:
            self.refused = HEADER
            return
        header = expected.encode()
        if update.size != len(header) + expected.data_size:
            self.refused = SIZE
            return
        try:
            self._file = open_blob(update.path, update.size) if update.path is not None else None
        except (OSError, BlobError):
            self._file = None
        if self._file is None:
            self.missing = True
            return
        self._found = fingerprint(os.fstat(self._file.fileno()))
        self._trusted = update.verified == self._found
        if update.copy is not None:
            self._copy = CopyFile(update.copy)
        actual_header = self._file.read(len(header))
        self._hash_and_copy(actual_header)
        if with_any_salt(actual_header) != header:
            self.refused = HEADER

    @property
    def usable(self) -> bool:
        """Whether the update has so far been neither rejected as invalid nor found missing."""
        return self.refused is None and not self.missing

    def read(self, block: memoryview) -> None:
        """Read the update file's next bytes into the buffer `block`; mark the update as missing if the file is short.

        The buffer's content is valid only if `usable` is still true afterwards.
        """
        if self._file is None:
            return
        if read_into(self._file, block):
            self._hash_and_copy(block)
        else:
            self.missing = True

    def _hash_and_copy(self, data: bytes | memoryview) -> None:
        """Add bytes just read to the running digest, unless the file is already verified, and to its copy, if any."""
        if not self._trusted:
            self._hash.update(data)
        if self._copy is not None:
            self._copy.write(data)

    def check(self, block: Quantised) -> None:
        """Mark the update as rejected if a quantised value in the array `block` exceeds the task's magnitude bound."""
        if self.usable and quantisation.max_magnitude(block) > bound_of(block, self._inputs.bound):
            self.refused = BOUND

    def finish(self) -> None:
        """Check the digest of the fully read update file, and set `missing` if it differs from the expected one.

        If the file was being copied while it was read, and is intact, the copy is renamed to its final path.
        """
        if self._file is None:
            return
        self.missing = self.missing or not (self._trusted or self._hash.hexdigest() == self.update.digest)
        if self._copy is not None and not self.missing:
            self._copied = self._copy.finish()

    def verified(self) -> UpdateInput:
        """Return the update's description, marked as verified so that later readers need not hash its file again.

        The mark is the file's inode, size and times. If the file was copied while it was read, the result points to the
        copy. A missing update is returned unchanged.
        """
        if self._copied is not None:
            return replace(self.update, path=self.update.copy, copy=None, verified=self._copied)
        return self.update if self.missing else replace(self.update, verified=self._found)

    def close(self) -> None:
        """Close the update's file, and delete the copy being made of it unless `finish` has verified that copy."""
        if self._file is not None:
            self._file.close()
            self._file = None
        if self._copy is not None:
            self._copy.discard()
            self._copy = None


class StartStream:
    """Stream the server optimiser's starting point: the last committed state, or else the initial model.

    The file is hashed in the same pass that uses it, so results are valid only after `require_verified`.

    Attributes:
        trusted: Whether the digest was verified earlier and the file has not changed since.

    Raises:
        AggregationError: The file is missing or does not match the digest on the ledger.
        BlobError: The digest matches, but the file is not a valid state or model.
    """

    def __init__(self, inputs: RoundInputs) -> None:
        self._blob = inputs.state if inputs.state is not None else inputs.model
        self._hash, self._hashed = hashlib.sha256(), 0
        self._file = _open_or_raise_unavailable(self._blob)
        self.trusted = self._blob.verified == fingerprint(os.fstat(self._file.fileno()))
        try:
            self._read_header("model" if inputs.state is None else "state")
        except BlobError:
            try:
                self.require_verified()  # if the digest is wrong, report that instead of the format error
            finally:
                self._file.close()
            raise

    def _read_header(self, kind: str) -> None:
        length = header_length(self._file.read(8), self._blob.size)
        header, self.layout, self.slots = _parse_header_and_layout(self._file.read(length))
        self._dtype = DTYPES[header.dtype]
        self._data = 8 + length
        if self._data + header.data_size != self._blob.size:
            raise BlobError(f"{self._blob.path} is not as long as its header says", code=SIZE)
        if header.metadata["kind"] != kind:
            message = f"{self._blob.path} is of the kind {header.metadata['kind']}, not what is needed"
            raise BlobError(message, code=HEADER)

    def verify(self, part: int, parts: int) -> None:
        """Hash more of the starting model's or state's file: up to the end of part `part` of `parts` equal parts.

        This spreads the hashing over the aggregation. `require_verified` then compares the digest with the ledger's.
        """
        stop = self._blob.size * (part + 1) // parts
        chunk = memoryview(bytearray(_CHUNK))
        while self._hashed < stop:
            count = portability.read_at(self._file.fileno(), chunk[: stop - self._hashed], self._hashed)
            if not count:
                return
            self._hash.update(chunk[:count])
            self._hashed += count

    def require_verified(self) -> None:
        """Finish hashing the file, and raise AggregationError if it does not match the digest on the ledger."""
        if self.trusted:
            return
        self.verify(0, 1)
        if self._hash.hexdigest() != self._blob.digest:
            raise _blob_unavailable_error(self._blob, "it has a different digest")

    def state(self, step: ServerStep, offset: int, count: int) -> State:
        """Return the server optimiser's state at the start of the round, for `count` parameters from `offset`.

        The arrays are float64. Before the first commit there is only a model file, so the optimiser `step` creates its
        initial state from the model's weights.
        """
        slots = self._read_block(offset, count)
        return slots if self.slots else step.init(slots["w"])

    def _read_block(self, start: int, count: int) -> dict[str, Float64]:
        """Read `count` values from position `start` of each array in the server optimiser's state, as float64.

        The result is keyed by the arrays' names, such as `w` for the weights. A model file has only the weights.
        """
        blocks = {}
        for index, slot in enumerate(self.slots or ("w",)):
            block = np.empty(count, self._dtype)
            position = self._data + self._dtype.itemsize * (index * self.layout.size + start)
            if portability.read_at(self._file.fileno(), block.view(np.uint8).data, position) != block.nbytes:
                raise AggregationError("the committed state changed while it was read", code="FL-AGGREGATE-UNAVAILABLE")
            blocks[slot] = block.astype(np.float64, copy=False)
        return blocks

    def close(self) -> None:
        """Close the file of the starting model or optimiser state."""
        self._file.close()


@lru_cache(maxsize=4)  # a task's models, and its states, all begin with the same bytes
def _parse_header_and_layout(text: bytes) -> tuple[Header, Layout, tuple[str, ...]]:
    """Parse a safetensors header; return it, its tensors' names and shapes, and the names of any optimiser arrays."""
    header = decode_header(text)
    return header, *read_layout(header)


def _open_or_raise_unavailable(blob: BlobFile) -> FileIO:
    try:
        return open_blob(blob.path, blob.size)
    except OSError as error:
        raise _blob_unavailable_error(blob, error.strerror or "it cannot be opened") from error
    except BlobError as error:
        raise _blob_unavailable_error(blob, "it has a different size") from error


def _blob_unavailable_error(blob: BlobFile, why: str) -> AggregationError:
    message = f"{blob.path} is not the blob {blob.digest[:16]}…: {why}"
    return AggregationError(message, code="FL-AGGREGATE-UNAVAILABLE", remedy="Fetch the blob again.")
