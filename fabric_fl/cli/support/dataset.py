"""Build the trainer that a task's model needs, from an organisation's data files or devices."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from fabric_fl.learning.base_trainer import BaseTrainer
from fabric_fl.learning.datasets.sources import Sources
from fabric_fl.learning.factory import load_npz
from fabric_fl.learning.registry import make_trainer

if TYPE_CHECKING:
    from fabric_fl.data import ReadingOptions
    from fabric_fl.devices import DeviceTrainer
    from fabric_fl.learning import Trainer


def trainer_for(kind: str, data: Path, holdout: Path | float | None, reading: ReadingOptions | None = None) -> Trainer:
    """Return a `Trainer` for models of this kind, which trains on the file `data` and evaluates on `holdout`.

    `holdout` is a second file, or the share of the records in `data` to hold out.

    Raises:
        DataError: An .npz file is missing, or holds something other than two arrays of numbers.
        ModelError: No trainer is known for the kind (FL-MODEL-KIND).
    """
    examples, held_out = load_npz(data), load_npz(holdout, held_out=True)
    trainer = make_trainer(kind, examples, held_out, **({"reading": reading} if isinstance(examples, Path) else {}))
    if isinstance(trainer, BaseTrainer):
        trainer.given_sources = Sources(data, holdout)  # An .npz file is declared as a file, not as its arrays.
    return trainer


def devices_trainer(
    folder: Path, listen: str, holdout: Path | None, reading: ReadingOptions | None, **rules: int
) -> DeviceTrainer:
    """Return a trainer that lets the devices registered in `folder` do the organisation's training.

    The devices connect to the address `listen`. Models are evaluated on the examples in the file `holdout`.

    Raises:
        DataError: The file `holdout` is missing, or holds something other than examples.
        DeviceError: No device is registered, or the address cannot be listened on.
    """
    from fabric_fl.devices import DeviceTrainer

    trainer = DeviceTrainer(folder, listen, load_npz(holdout, held_out=True), reading=reading, **rules)
    trainer.given_sources = Sources(holdout=holdout)
    return trainer
