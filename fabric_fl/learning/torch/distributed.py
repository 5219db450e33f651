"""Data-parallel training in several processes of one organisation, as `torchrun` starts them.

Only rank 0 takes part in the task. It sends each round's work to the other ranks, and all train at the same time.
"""

from __future__ import annotations

import json
import logging
import os
import sys
import zlib
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import fields, replace
from datetime import timedelta
from typing import Any

import numpy as np

from fabric_fl.aggregation import ModelBlob, decode_model, encode
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import TrainerError
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

_RENDEZVOUS_TIMEOUT = timedelta(seconds=60)
_BETWEEN_ROUNDS = timedelta(days=365)  # Other organisations may keep a task waiting for a long time.
_COMMUNICATING = ("all", "barrier", "broadcast", "gather", "monitored_barrier", "recv", "reduce", "scatter", "send")
_meetings: Counter[str] = Counter()


def rank() -> int:
    """Return this process's rank among those that `torchrun` started; 0 if it is the only process."""
    return int(os.environ.get("RANK", "0")) if world_size() > 1 else 0


def world_size() -> int:
    """Return the number of processes that `torchrun` started for distributed training; 1 without `torchrun`."""
    return int(os.environ.get("WORLD_SIZE", "1")) if "MASTER_ADDR" in os.environ else 1


class RankGroup:
    """The process group of all ranks, after their rendezvous.

    Attributes:
        rank: Rank of this process.
        size: Number of ranks.
    """

    def __init__(self) -> None:
        distributed = torch.distributed
        if not distributed.is_initialized():
            distributed.init_process_group("gloo")
        self.rank, self.size = rank(), world_size()
        self._group: Any = distributed.new_group(backend="gloo", timeout=_BETWEEN_ROUNDS)

    def ask(self, task: TrainingTask, model: ModelBlob, seed: int) -> None:
        """Broadcast a round's task, model and seed from rank 0, so that the other processes train with it."""
        facts = {field.name: getattr(task, field.name) for field in fields(task) if field.name != "correction"}
        self._broadcast(json.dumps([facts, seed]).encode())
        self._broadcast(encode(model))
        self._broadcast(b"" if task.correction is None else encode(ModelBlob(task.correction.astype(np.float32))))

    def follow(self, train: Callable[[TrainingTask, ModelBlob, int], object]) -> None:
        """On a `torchrun` rank other than 0, call `train` for each round that rank 0 broadcasts, until the last."""
        while request := self._broadcast():
            facts, seed = json.loads(request)
            facts |= {"metrics": tuple(facts["metrics"]), "settings": tuple(map(tuple, facts["settings"]))}
            model, correction = decode_model(self._broadcast()), self._broadcast()
            task = replace(TrainingTask(**facts), correction=decode_model(correction).tensors if correction else None)
            train(task, model, seed)

    def release(self) -> None:
        """Tell the other processes, from rank 0, that training is over, so that they stop waiting for rounds."""
        self._broadcast(b"")

    def add_gradients(self, parameters: Iterable[Any]) -> None:
        """Replace each rank's gradients by the sum of all. A rank without examples in a step adds zeros."""
        for parameter in parameters:
            if parameter.grad is None:
                parameter.grad = torch.zeros_like(parameter)
            torch.distributed.all_reduce(parameter.grad)

    def is_same_everywhere(self, arrays: Iterable[Array]) -> bool:
        """Wait until all ranks have called this, and return whether their arrays have the same checksum."""
        checksum = 0
        for array in arrays:
            checksum = zlib.crc32(np.ravel(array).data, checksum)
        extremes = torch.tensor([checksum, -checksum])
        torch.distributed.all_reduce(extremes, torch.distributed.ReduceOp.MAX, self._group)
        return bool(extremes[0] == -extremes[1])

    @contextmanager
    def rejecting_communication(self, caller: str) -> Iterator[None]:
        """Raise TrainerError if a block that only this rank runs communicates with others, which would never answer."""
        kind = torch.distributed.ProcessGroup

        def checked(name: str, method: Callable[..., Any]) -> Callable[..., Any]:
            def call(group: Any, *arguments: Any, **keywords: Any) -> Any:
                if group.size() > 1:
                    raise TrainerError(
                        f"{caller} communicates with the other ranks ({name.strip('_')}), but only rank 0 evaluates",
                        remedy="Give it all held-out data, without a `DistributedSampler`, and call nothing of "
                        "`torch.distributed` in it. A metric of TorchMetrics needs `sync_on_compute=False`.",
                    )
                return method(group, *arguments, **keywords)

            return call

        with ExitStack() as restore:  # The functions of `torch.distributed` all end in one of these methods.
            for name, method in list(vars(kind).items()):
                if name.lstrip("_").startswith(_COMMUNICATING):
                    restore.callback(setattr, kind, name, method)
                    setattr(kind, name, checked(name, getattr(kind, name)))
            yield

    def _broadcast(self, content: bytes = b"") -> bytes:
        """Return the bytes that rank 0 gives, on every rank."""
        length = torch.tensor([len(content)])
        torch.distributed.broadcast(length, 0, self._group)
        if not int(length):
            return b""
        data = torch.frombuffer(bytearray(content if self.rank == 0 else int(length)), dtype=torch.uint8)
        torch.distributed.broadcast(data, 0, self._group)
        return bytes(data.numpy())


class RankedTrainer(ABC):
    """A base class of trainers that train in all processes of `torchrun`. Their `train` calls `_ranks.ask` first."""

    _ranks: RankGroup | None = None

    @contextmanager
    def together(self, name: str) -> Iterator[bool]:
        """Train data-parallel across all `torchrun` processes in the `with` block; yield whether this one is rank 0.

        Only rank 0 submits transactions to the ledger. In the other processes, entering the block trains each round
        that rank 0 broadcasts, until rank 0 leaves the block. A process that trains by itself gets True.
        """
        ranks = rank_group_for(name) if self._ranks is None else None  # A job enters this again for auxiliary tasks.
        if ranks is None:
            yield True
            return
        self._ranks = ranks
        try:
            self._prepare_rank(ranks)
            if ranks.rank:
                ranks.follow(self._train_in_rank)
            yield not ranks.rank
            if not ranks.rank:
                ranks.release()  # not after an error: the others may be waiting in a step, and torchrun ends them
        finally:
            self._ranks = None

    def _prepare_rank(self, ranks: RankGroup) -> None:  # noqa: B027 - It is optional.
        """Prepare this process for training with the others, after all have met."""

    @abstractmethod
    def _train_in_rank(self, task: TrainingTask, model: ModelBlob, seed: int) -> object:
        """Do this process's part of a round's training."""

    def _seed_of_rank(self, seed: int) -> int:
        """Return the seed for this process's generators, so that each rank draws other numbers, as for dropout."""
        return seed + (0 if self._ranks is None else self._ranks.rank)


def rank_group_for(name: str) -> RankGroup | None:
    """Return a `RankGroup` of all `torchrun` processes if all call this with `name` within a minute; otherwise None.

    The processes form no group if each belongs to a different organisation, or if the user's program coordinates them.
    Nor do they if the program does not use PyTorch, because other launchers set the same environment variables.
    """
    return RankGroup() if world_size() > 1 and "torch" in sys.modules and _have_all_ranks_arrived(name) else None


def _have_all_ranks_arrived(name: str) -> bool:
    """Wait up to a minute at the barrier `name` for all `torchrun` processes, and return whether they all arrived."""
    distributed = torch.distributed
    if distributed.is_initialized():
        store = distributed.distributed_c10d._get_default_store()
    else:
        from torch.distributed.rendezvous import rendezvous

        store, _, _ = next(rendezvous("env://", timeout=_RENDEZVOUS_TIMEOUT))
    _meetings[name] += 1
    key = f"fabric-fl/{os.environ.get('TORCHELASTIC_RESTART_COUNT', '0')}/{name}/{_meetings[name]}"
    store.set(f"{key}/{rank()}", "here")
    try:
        store.wait([f"{key}/{other}" for other in range(world_size())], _RENDEZVOUS_TIMEOUT)
        seen = "together"
    except RuntimeError:  # The time is up.
        seen = "apart"
    # The first rank that has an answer decides for all.
    if store.compare_set(key, "", seen) == b"together":
        return True
    warn(
        logger,
        "FL-WARN-RANKS",
        "not all %d ranks take part in %s, so rank %d trains without the others",
        world_size(),
        name,
        rank(),
    )
    return False
