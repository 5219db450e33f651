"""A trainer that delegates to an organisation's devices, and returns the mean of their updates.

Example::

    trainer = DeviceTrainer(".network/org1/devices", listen="0.0.0.0:8443", holdout="kept.csv")
    with Participant.connect(".network/org1", trainer=trainer) as me:
        me.run("wear")
"""

from __future__ import annotations

import json
import logging
import statistics
from operator import itemgetter
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation import ModelBlob, Tensors, digest, encode
from fabric_fl.aggregation.usual_range import SMALL_MODEL, USUAL_BOUND, USUAL_F
from fabric_fl.data import ReadingOptions
from fabric_fl.devices.collector import RoundCollector
from fabric_fl.devices.columns import columns_of
from fabric_fl.devices.counting import DeviceTable
from fabric_fl.devices.service import Round
from fabric_fl.learning.datasets.examples import require_max_examples
from fabric_fl.learning.datasets.sources import Sources
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.numpy_trainer import NumpyTrainer, require_sgd, widths_of
from fabric_fl.learning.trainer import TrainingTask, TrainResult
from fabric_fl.notices import warn
from fl_chaincode.canonical import H
from fl_chaincode.specification import WIDE_FACTOR
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.json_files import read_json, write_json
from hlf.osutil.polling import poll_until

logger = logging.getLogger(__name__)

_POLL_S = 0.1
_MAX_WEIGHT_FACTOR = 3  # A device's weight is capped at this multiple of the median number of examples.
_KEPT_ROUNDS = 2  # Saved mean updates per task. The previous round's is needed until its model is committed.


class DeviceTrainer:
    """Train on an organisation's devices, which poll for work whenever they are online.

    Args:
        folder: The organisation's folder for devices, where `fabric-fl device add` registers them.
        listen: The address on which this process listens for devices, such as 0.0.0.0:8443.
        holdout: Held-out data, as `NumpyTrainer` takes them. Without them, the organisation gives no scores.
        enough: A round ends once this percentage of the ready devices have sent an update. Only devices that called the
            service within the last day count as ready.
        within: Seconds after which a round ends even if fewer than `enough` per cent have sent an update.
        least: Minimum number of devices in a round. With fewer devices, the mean reveals more about each.
        reading: Options for reading the held-out table. Its words for yes and no also apply to the devices' tables.

    Raises:
        DeviceError: No device is registered, or the address cannot be listened on.
    """

    def __init__(
        self,
        folder: str | Path,
        listen: str = "0.0.0.0:8443",
        holdout: Any = None,
        *,
        enough: int = 80,
        within: float = 600,
        least: int = 10,
        reading: ReadingOptions | None = None,
    ) -> None:
        if not 1 <= enough <= 100 or least < 1 or within < 0:
            raise ValueError("`enough` must be 1 to 100, `least` at least 1, and `within` not negative")
        self._folder = Path(folder)
        self.given_sources = Sources(holdout=holdout)
        self._holdout = None if holdout is None else NumpyTrainer(holdout, holdout, reading=reading)
        self._work: tuple[TrainingTask, dict[str, Any]] | None = None
        self._request: tuple[TrainingTask, ModelBlob] | None = None
        self._path = self._folder  # the file of the most recently requested mean
        self._collector = RoundCollector(self._folder, listen, enough, within, least)
        self.table = DeviceTable(self._collector, reading)

    @property
    def address(self) -> tuple[str, int]:
        """The host and port on which this process listens for devices."""
        return self._collector.service.address

    def check(self, task: TrainingTask, model: ModelBlob) -> None:
        """Reject a model that devices cannot train, then wait until enough devices have suitable data."""
        poll_until(lambda: self.answers_at_once(task, model), _POLL_S)
        require_max_examples(self.num_examples(task), task.max_examples)

    def num_examples(self, _task: TrainingTask) -> int:
        """Return the total number of examples on the usable devices, counting no device above the per-device limit.

        The limit is a multiple of the devices' median number of examples, so that no single device dominates.
        """
        examples = self._collector.register.ready()
        return sum(min(number, _weight_cap(examples)) for number in examples.values())

    def answers_at_once(self, task: TrainingTask, model: ModelBlob, seed: int | None = None) -> bool:
        """Return whether the devices have finished training `model`, so that the method `train` would not block.

        Each call also moves the work on: it opens a round for the devices if necessary, and ends it once enough devices
        have sent their updates. If `seed` is None, no round is opened, and the result only says whether enough devices
        have suitable data. The seed's value is not used.

        The devices train only once for each model. If they trained twice and one device took part only once, comparing
        the two averaged updates could reveal that device's update.
        """
        if seed is None:
            return self._collector.can_begin(task.id, self._work_for(task, model))
        if self._request is None or self._request[1] is not model or self._request[0] != task:
            work = json.dumps(self._work_for(task, model), sort_keys=True)
            path = self._folder / (task.id or "own") / H("fl/devices/v2", digest(encode(model)), work)
            if path != self._path and path.exists():
                text = "Your devices have already trained this model of %s, so their saved update is used again."
                warn(logger, "FL-WARN-REUSED-UPDATE", text, path.parent.name)
            self._path = path
            self._request = (task, model)
        if self._path.exists():
            return True
        if not self._collector.is_open(self._path.name):
            if not self._collector.can_begin(task.id, self._work_for(task, model)):
                return False
            if self._reuse_mean():
                return True
            self._open_device_round(task, model)
        ended = self._collector.end_if_complete()
        if ended is not None:
            self._save_mean(ended)
        return ended is not None

    def train(self, task: TrainingTask, model: ModelBlob, seed: int) -> TrainResult:
        """Wait for the devices to train the model, and return the weighted mean of their updates.

        The mean is saved to a file, so a repeated call for the same model gives an identical result, even after a
        restart.
        """
        poll_until(lambda: self.answers_at_once(task, model, seed), _POLL_S)
        content = np.frombuffer(self._path.read_bytes(), "<f8")
        parts, start = {}, 1
        for name, array in model.tensors.items():
            parts[name] = content[start : start + array.size].reshape(array.shape)
            start += array.size
        return TrainResult(Tensors(parts), min(int(content[0]), task.max_examples))

    def evaluate(self, task: TrainingTask, model: ModelBlob) -> dict[str, float]:
        """Return a model's evaluation metrics on the organisation's held-out records. The devices are not involved."""
        return self._holdout_trainer().evaluate(task, model)

    def holdout_gradient(self, task: TrainingTask, model: ModelBlob) -> Tensors:
        """Return the gradient of the mean loss on the held-out examples with respect to the model's weights."""
        return self._holdout_trainer().holdout_gradient(task, model)

    def holdout_answers(self, task: TrainingTask, model: ModelBlob) -> tuple[npt.NDArray[Any], npt.NDArray[Any]]:
        """Return the model's predictions for the held-out examples, and their labels."""
        return self._holdout_trainer().holdout_answers(task, model)

    def holdout_examples(self, task: TrainingTask, model: ModelBlob) -> int:
        """Return the number of the organisation's held-out examples, on which models are evaluated."""
        return self._holdout_trainer().holdout_examples(task, model)

    def close(self) -> None:
        """Stop the HTTPS service for devices. They keep polling, and so find it again when it restarts."""
        self._collector.close()

    def _holdout_trainer(self) -> NumpyTrainer:
        if self._holdout is None:
            raise DataError(
                "devices keep their data, and this organisation has no file of held-out records",
                code="FL-DATA-HOLDOUT",
                remedy="Name one: `--holdout FILE`, or DeviceTrainer(…, holdout=…).",
            )
        return self._holdout

    def _work_for(self, task: TrainingTask, model: ModelBlob) -> dict[str, Any]:
        """Return the training settings to send to devices for a task, cached for the latest task."""
        if self._work is None or self._work[0] != task:
            self._work = (task, _device_training_settings(task, model, self.table.reading))
        return self._work[1]

    def _reuse_mean(self) -> bool:
        """Reuse the mean update saved by another task with the same model and settings; return False if none fits.

        The saved mean is used only if nearly the same devices would train now: the number that have joined, left or
        changed their example count since then must be below the minimum number of devices for a round.
        """
        ready = self._collector.register.ready()
        for other in sorted(self._folder.glob(f"*/{self._path.name}")):
            most, shares = read_json(other.with_suffix(".json"), itemgetter("most", "shares"))
            now = {name: min(examples, most) for name, examples in ready.items()}
            if len({name for name, _ in now.items() ^ shares.items()}) < self._collector.least:
                warn(
                    logger,
                    "FL-WARN-REUSED-UPDATE",
                    "Your devices do not train: their update from %s is sent again, because it had the same model and "
                    "nearly the same numbers of records. To learn from changed files, start from another first model.",
                    other.parent.name,
                )
                self._path.parent.mkdir(mode=0o700, exist_ok=True)
                write_json(self._path.with_suffix(".json"), {"most": most, "shares": shares}, durable=True)
                write_atomically(self._path, other.read_bytes(), mode=PRIVATE, durable=True)
                return True
        return False

    def _open_device_round(self, task: TrainingTask, model: ModelBlob) -> None:
        """Open a round in which the devices train this model, with a cap on the aggregation weight of each device.

        The cap is saved to a file, so that the same cap applies if the round is reopened after a restart.
        """
        blob, terms = encode(model), self._path.with_suffix(".json")
        if terms.exists():
            most = read_json(terms, lambda fields: int(fields["most"]))
        else:
            room = (1 << 63) // USUAL_BOUND // self._collector.capacity  # so that no sum overflows
            most = min(_weight_cap(self._collector.register.ready()), room)
            terms.parent.mkdir(mode=0o700, exist_ok=True)
            write_json(terms, {"most": most}, durable=True)
        work, size = self._work_for(task, model), model.tensors.size
        wide = USUAL_BOUND * WIDE_FACTOR if size <= SMALL_MODEL else None
        self._collector.open(
            Round(self._path.name, task.id, work, blob, digest(blob), size, USUAL_F, USUAL_BOUND, most, wide)
        )

    def _save_mean(self, ended: Round) -> None:
        """Save the mean of the devices' updates in a finished round to a file, and keep only the two newest means.

        The file holds float64 numbers: the devices' total weight, and then the mean. The JSON file beside it has the
        weight cap (`most`) and each device's weight (`shares`).
        """
        mean = ended.sums.mean()
        mean *= 2.0**-USUAL_F
        content = np.concatenate([[sum(ended.shares.values())], mean]).astype("<f8", copy=False)
        write_json(self._path.with_suffix(".json"), {"most": ended.weight_cap, "shares": ended.shares}, durable=True)
        write_atomically(self._path, content.tobytes(), mode=PRIVATE, durable=True)
        means = [path for path in self._path.parent.iterdir() if not path.suffix and path.name[0] != "."]
        for path in sorted(means, key=lambda path: path.stat().st_mtime_ns)[:-_KEPT_ROUNDS]:
            path.unlink()
            path.with_suffix(".json").unlink(missing_ok=True)


def _device_training_settings(task: TrainingTask, model: ModelBlob, reading: ReadingOptions | None) -> dict[str, Any]:
    """Return the settings of a task that a device needs for training.

    Raises:
        ModelError: Devices do not train such a model.
        DataError: Devices cannot read a column of the task.
    """
    widths = widths_of(task, model)
    require_sgd(task)
    return {
        "kind": task.kind,
        "layers": widths,
        "loss": task.loss,
        "learning_rate": task.learning_rate,
        "epochs": task.epochs,
        "batch_size": task.batch_size,
    } | ({} if task.data is None else {"columns": columns_of(task.data, reading)})


def _weight_cap(examples: dict[str, int]) -> int:
    """Return the largest weight (example count) that one device may have: a multiple of the devices' median."""
    return int(statistics.median(examples.values()) * _MAX_WEIGHT_FACTOR) if examples else 0
