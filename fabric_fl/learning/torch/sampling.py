"""Find which examples a `DataLoader`'s sampler draws and how often, and build a similar loader for a subset.

A sampler may separate training from validation, or favour rare classes.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.torch.loader_workers import reading_options
from fabric_fl.learning.torch.runtime import torch


class Sampled(NamedTuple):
    """The examples that a PyTorch `DataLoader`'s sampler can draw, and how it draws them.

    Attributes:
        dataset: The examples that the sampler can draw.
        probabilities: Each one's probability of being drawn; None if an epoch has each example once.
        draws: Number of draws in an epoch; None for the number of examples.
        has_repeats: Whether an unknown sampler repeats examples, which the built-in loop cannot imitate.
    """

    dataset: Any
    probabilities: Array | None = None
    draws: int | None = None
    has_repeats: bool = False


def sampled_examples(loader: Any, ranks: int = 1) -> Sampled:
    """Return the subset of a `DataLoader`'s data that its sampler can draw, so that training can imitate the sampler.

    For a `WeightedRandomSampler`, or a `RandomSampler` that does not draw each example exactly once, the result also
    has each example's probability and the number of draws per epoch. A sampler of an unknown kind is run for one epoch,
    to find which examples it draws and whether it repeats any.

    Args:
        loader: The loader.
        ranks: Number of processes that train one update together. If there are several, a `DistributedSampler` only
            divides the data set among them. In a single process, it selects its share of the data set.

    Raises:
        DataError: A `DistributedSampler` divides the data set among another number of processes.
    """
    data, dataset = torch.utils.data, loader.dataset
    is_usual = loader.batch_sampler is None or type(loader.batch_sampler) is data.BatchSampler
    sampler = loader.batch_sampler.sampler if is_usual and loader.batch_sampler is not None else loader.sampler
    if is_usual and isinstance(sampler, data.SequentialSampler):
        return Sampled(dataset)
    if is_usual and isinstance(sampler, data.DistributedSampler) and ranks > 1:
        if sampler.num_replicas not in (1, ranks):
            raise DataError(
                f"the DistributedSampler divides the data among {sampler.num_replicas} processes, but torchrun has "
                f"started {ranks}",
                code="FL-DATA-TYPE",
                remedy="Select your organisation's examples with a Subset, and let the sampler divide only those.",
            )
        return Sampled(dataset)
    if is_usual and isinstance(sampler, data.RandomSampler):
        if not sampler.replacement and len(sampler) == len(dataset):
            return Sampled(dataset)
        return Sampled(dataset, np.full(len(dataset), 1 / len(dataset)), len(sampler))
    if is_usual and isinstance(sampler, data.WeightedRandomSampler):
        weights = np.asarray(sampler.weights, np.float64)
        drawn = np.flatnonzero(weights)
        return Sampled(_subset(dataset, drawn), weights[drawn] / weights.sum(), len(sampler))
    indices = list(sampler) if is_usual else [index for batch in loader.batch_sampler for index in batch]
    drawn = np.unique([int(index) for index in indices])
    return Sampled(_subset(dataset, drawn), has_repeats=len(drawn) < len(indices))


def undivided(data: Any, ranks: int) -> Any:
    """Return the examples of all ranks if `data` is a loader that divides them; otherwise `data` itself."""
    shard: Any = getattr(data, "batch_sampler", None)
    if getattr(shard, "num_processes", 1) > 1:  # Accelerate has prepared the loader.
        return sampled_examples(torch.utils.data.DataLoader(data.dataset, batch_sampler=shard.batch_sampler)).dataset
    sampler = getattr(getattr(data, "batch_sampler", None), "sampler", getattr(data, "sampler", None))
    return sampled_examples(data, ranks).dataset if isinstance(sampler, torch.utils.data.DistributedSampler) else data


def is_plain(loader: Any) -> bool:
    """Return whether a `DataLoader` reads each example of its data set once, in order or shuffled."""
    data = torch.utils.data
    is_usual = loader.batch_sampler is None or type(loader.batch_sampler) is data.BatchSampler
    sampler = getattr(loader.batch_sampler, "sampler", loader.sampler)
    is_whole = type(sampler) in (data.SequentialSampler, data.RandomSampler) and len(sampler) == len(loader.dataset)
    return is_usual and is_whole and not getattr(sampler, "replacement", False)


def loader_like(
    loader: Any, dataset: Any, probabilities: Array | None = None, draws: int | None = None, *, trains: bool = True
) -> Any:
    """Return a `DataLoader` with another one's settings, for some of its examples.

    Args:
        loader: The loader whose settings are copied.
        dataset: The examples.
        probabilities: Each example's probability of being drawn; None to draw each once per epoch.
        draws: Number of draws in an epoch; None for the number of examples.
        trains: Whether it is for training. Otherwise it reads all examples, in their order.
    """
    data, batches = torch.utils.data, loader.batch_sampler
    is_ordered = not trains or isinstance(getattr(batches, "sampler", loader.sampler), data.SequentialSampler)
    sampler: Any = (data.SequentialSampler if is_ordered else data.RandomSampler)(dataset)
    if probabilities is not None:
        sampler = data.WeightedRandomSampler(probabilities.tolist(), draws or len(dataset))
    return data.DataLoader(
        dataset,
        None if batches is None else getattr(batches, "batch_size", None) or len(next(iter(batches))),
        sampler=sampler,
        drop_last=trains and getattr(batches, "drop_last", False),
        **reading_options(loader),
    )


def _subset(dataset: Any, indices: Array) -> Any:
    """Return a PyTorch `Subset` of a data set at these indices; the data set itself if they cover all of it."""
    return dataset if len(indices) == len(dataset) else torch.utils.data.Subset(dataset, indices.tolist())
