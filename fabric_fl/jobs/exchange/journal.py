"""What a job keeps on disk for the score exchange, in `<task>/exchange` of its private folder.

::

    answered            a line for each answer: the model's number, the prober and the transcript
    <round>.probes      the secrets with which this validator reads the answers to its probes
    <round>.sent        the names of the round's blobs and notes in the store, until they are deleted
"""

from __future__ import annotations

import os
import threading
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.jobs.journal import EXCHANGE, JournalError, make_folder
from fabric_fl.scoring.exchange.probes import Probes
from fabric_fl.scoring.exchange.protocol import PROBES
from hlf.osutil.atomic_write import sync
from hlf.osutil.json_files import read_json, write_json


class ExchangeJournal:
    """The files of one task. All threads of a job share it.

    Args:
        folder: The task's private folder.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder / EXCHANGE
        self._lock = threading.Lock()
        self._answered: dict[str, str] = {}
        self._read = 0  # bytes of the file `answered`

    def may_answer(self, j: int, prober: str, transcript: str) -> bool:
        """Sync a transcript to disk, and return whether it is the first for this model and prober.

        The first line decides, so this holds for two processes on one folder, too. Each line begins with its line
        break, so that one which a power cut has torn spoils no other.
        """
        make_folder(self._folder)
        with (self._folder / "answered").open("a+b", buffering=0) as file:
            file.write(f"\n{j} {prober} {transcript}".encode())
            os.fsync(file.fileno())
            if not self._read:
                sync(self._folder)
            with self._lock:
                file.seek(self._read)
                text = file.read()
                self._read += len(text)
                for line in text.decode(errors="replace").splitlines():
                    subject, _, answered = line.rpartition(" ")
                    self._answered.setdefault(subject, answered)
        return self._answered[f"{j} {prober}"] == transcript

    def probes(self, number: int) -> Probes | None:
        """Return the probes that this validator has made in a round; None if it has made none."""
        return read_json(self._folder / f"{number}.probes", _decode_probes, missing=None, error=JournalError)

    def record_probes(self, number: int, probes: Probes) -> None:
        """Store a round's probes; they are on the disk when this returns."""
        make_folder(self._folder)
        fields = {**vars(probes), "integers": probes.integers.astype("<i2").tobytes().hex()}
        write_json(self._folder / f"{number}.probes", fields, durable=True)

    def note_sent(self, number: int, name: str) -> None:
        """Note the name of a blob or a note that is about to be written to the store."""
        make_folder(self._folder)
        with (self._folder / f"{number}.sent").open("ab", buffering=0) as file:
            file.write(f"\n{name}".encode())

    def sent(self, number: int) -> list[str]:
        """Return the names that `note_sent` has noted in a round."""
        path = self._folder / f"{number}.sent"
        return list(dict.fromkeys(path.read_text(errors="replace").split())) if path.exists() else []

    def rounds(self) -> set[int]:
        """Return the numbers of the rounds that have files here."""
        return {int(path.stem) for path in self._folder.glob("*.*") if path.stem.isdecimal()}

    def forget(self, number: int) -> None:
        """Delete a round's files. What was answered stays until the task has ended."""
        for suffix in ("probes", "sent"):
            (self._folder / f"{number}.{suffix}").unlink(missing_ok=True)


def _decode_probes(fields: dict[str, Any]) -> Probes:
    integers = np.frombuffer(bytes.fromhex(fields["integers"]), "<i2").reshape(PROBES, -1)
    return Probes(integers, fields["scales"], fields["factors"], fields["limit"])
