"""One organisation on a ledger in memory, with a model of three weights, for tests that need many tasks or rounds."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import numpy as np

from fabric_fl import Participant
from fabric_fl.blobs import BlobStore
from fabric_fl.ledger.memory import MemoryLedger

MSP_ID = "Org1MSP"
DATA = np.arange(120, dtype=np.float32).reshape(40, 3), np.arange(40) % 2


def zeros() -> dict[str, np.ndarray]:
    return {"weights": np.zeros(3, np.float32)}


def add_one(model: dict[str, np.ndarray], _job: object) -> None:
    for array in model.values():
        array[...] += 1


@contextmanager
def lone_participant(folder: Path) -> Iterator[Participant]:
    """Yield the registered organisation, which deletes what is past a task's horizon."""
    ledger = MemoryLedger([MSP_ID]).client(MSP_ID)
    ledger.init_consortium()
    places = {"private": folder / "private", "store": BlobStore(folder / "blobs"), "others": {}}
    with Participant(MSP_ID, ledger, keep="horizon", on_wait=lambda _: None, **places) as me:
        me.register("North")
        yield me
