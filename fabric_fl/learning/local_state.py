"""Save and load the tensors that an organisation keeps privately between training rounds."""

from __future__ import annotations

from pathlib import Path

import numpy as np

from fabric_fl.aggregation import BlobError, ModelBlob, Tensors, decode_model, encode
from fabric_fl.learning.errors import LearningError
from hlf.osutil.atomic_write import PRIVATE, write_atomically

_ROUNDS_KEPT = 2  # A round may be trained again, from the state before it.


class LocalState:
    """Tensors that an organisation keeps on disk between rounds, stored by the number of each round's model.

    Args:
        folder: Folder for the tensors, used for nothing else.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def numbers(self) -> list[int]:
        """Return the numbers of the task's models for which tensors are stored in this folder, in ascending order."""
        return sorted(int(path.stem) for path in self._folder.glob("[0-9]*.safetensors"))

    def newest(self, before: int | None = None) -> tuple[int, Tensors] | None:
        """Return (model number, tensors) for the latest round whose tensors are stored on disk; None if there is none.

        If `before` is given, only model numbers below it are considered.

        Raises:
            LearningError: The file is damaged.
        """
        numbers = [number for number in self.numbers() if before is None or number < before]
        if not numbers:
            return None
        path = self._state_file_path(numbers[-1])
        try:
            return numbers[-1], decode_model(path.read_bytes()).tensors
        except (OSError, BlobError) as error:
            raise LearningError(
                f"{path} cannot be read: {error}",
                code="FL-LEARN-STATE",
                remedy="Restore it from a backup. Without the file, training continues from an earlier state.",
            ) from error

    def save(self, number: int, tensors: Tensors) -> None:
        """Write the tensors kept from the round of model `number` to disk, as float32; keep the two newest files.

        Raises:
            LearningError: The tensors cannot be written.
        """
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_atomically(
                self._state_file_path(number), encode(ModelBlob(tensors.astype(np.float32))), mode=PRIVATE, durable=True
            )
            for old in self.numbers()[:-_ROUNDS_KEPT]:
                self._state_file_path(old).unlink()
        except OSError as error:
            raise LearningError(
                f"{self._folder} cannot be written: {error.strerror}",
                code="FL-LEARN-STATE",
                remedy="Free some space there, and start the job again. Nothing was sent.",
            ) from error

    def _state_file_path(self, number: int) -> Path:
        return self._folder / f"{number:08d}.safetensors"
