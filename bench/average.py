"""Benchmark the accuracy of masked rounds (secure aggregation) against Flower's FedAvg and pooled training.

    PYTHON -m bench.average [SEEDS]

PYTHON is the interpreter of an environment with fabric-fl, torch, scikit-learn, scipy and flwr. Three hospitals hold
unequal shares of scikit-learn's digits and train a small convolutional network for twelve rounds. Each seed has its own
split, weights and order of images, and all methods start from the same weights. The masked method is that of a task:
quantised, weighted and masked updates, aggregated as every validator does it. `last bits` is Flower's average plus
noise as small as the quantisation error in each round, which shows the effect of only such errors. All networks of a
method are computed in one batch, on one thread. It prints Markdown.
"""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Callable, Sequence
from hashlib import sha256
from pathlib import Path
from typing import Any

os.environ["FLWR_TELEMETRY_ENABLED"] = "0"  # before flwr is imported, which reads it then

import numpy as np
import torch
from flwr.server.strategy.aggregate import aggregate as flowers_average  # type: ignore[import-not-found]
from scipy.stats import t as student
from sklearn.datasets import load_digits
from torch.nn import functional

from fabric_fl.aggregation import (
    Blob,
    BlobFile,
    ModelBlob,
    RoundInputs,
    Tensors,
    UpdateHeader,
    UpdateInput,
    aggregate,
    encode,
    read_model,
)
from fabric_fl.aggregation.masking.keys import ROUND
from fabric_fl.aggregation.masking.keystream import PairMask
from fabric_fl.aggregation.masking.self_test import MEMBERS, sample_key
from fabric_fl.aggregation.masking.weighting import UpdateWeighting, masked_blob

F, BOUND = 24, 1 << 30  # as `task create` sets them
ROUNDS, BATCH, HELD_OUT = 12, 16, 497
WAYS = (("GroupNorm", 0.05), ("GroupNorm", 0.2), ("GroupNorm", 0.5), ("BatchNorm", 0.2))
"""Normalisations and learning rates."""
SHAPES = ((8, 9), (8,), (8,), (8,), (10, 288), (10,), (8,), (8,))
"""Shapes of the convolution, the normalisation, the last layer, and the running mean and variance."""
LEARNT = 6
LAST_BITS = 2e-7

Array = np.ndarray[Any, Any]
Weights = list[Array]
Average = Callable[[int, Weights, list[tuple[Weights, int]]], Weights]


class Trials:
    """Repeats a small CNN's training on handwritten digits once per seed, to compare ways of aggregating updates.

    Each seed has its own initial weights, and its own split of the images among three hospitals. All networks train at
    once, stacked along a leading axis: `[networks, …]`.
    """

    def __init__(self, seeds: int, normalisation: str, rate: float) -> None:
        x, self.y = (torch.from_numpy(array) for array in load_digits(return_X_y=True))
        # The 3 x 3 patch at each position, [images, 36, 9]. A convolution multiplies it by its kernel.
        self.x = functional.unfold((x / 16).float().reshape(-1, 1, 8, 8), 3).transpose(1, 2).contiguous()
        self.normalisation, self.rate = normalisation, rate
        self.held_out, self.shares = [], []
        for seed in range(seeds):
            random = np.random.default_rng(seed)
            order = random.permutation(len(self.y))
            rest = order[HELD_OUT:]
            # each digit is common in one hospital and rare in the others
            owner = np.array([random.choice(3, p=np.roll([0.8, 0.15, 0.05], digit % 3)) for digit in self.y[rest]])
            self.held_out.append(order[:HELD_OUT])
            self.shares.append([rest[owner == site] for site in range(3)])

    def initial(self, seed: int) -> Weights:
        """Return a network's initial weights and normalisation statistics for a seed."""
        random = np.random.default_rng((seed, 1))
        weights = [random.uniform(-1, 1, shape) / np.prod(shape[1:]) ** 0.5 for shape in SHAPES]
        return [
            (np.full(array.shape, float(number in (2, 7))) if number in (2, 3, 6, 7) else array).astype(np.float32)
            for number, array in enumerate(weights)
        ]

    def trained(self, networks: list[Weights], images: Sequence[Array], number: int) -> list[Weights]:
        """Train each network for one epoch on its own images, and return the new weights.

        An incomplete last batch is dropped. `number` seeds the order of the images.
        """
        batches = [
            np.random.default_rng((number, place)).permutation(own)[: len(own) // BATCH * BATCH].reshape(-1, BATCH)
            for place, own in enumerate(images)
        ]
        state = [torch.from_numpy(np.stack(arrays)) for arrays in zip(*networks, strict=True)]
        for step in range(max(map(len, batches))):
            learns = torch.tensor([step < len(own) for own in batches])
            rows = torch.from_numpy(np.stack([own[min(step, len(own) - 1)] for own in batches]))
            learnt = [array.requires_grad_() for array in state[:LEARNT]]
            answers, statistics = self._forward_pass(learnt, state[LEARNT:], self.x[rows], learning=True)
            losses = functional.cross_entropy(answers.flatten(0, 1), self.y[rows].flatten(), reduction="sum") / BATCH
            gradients = torch.autograd.grad(losses, learnt)  # no network's loss depends on another's weights
            with torch.no_grad():
                after = [
                    array - self.rate * gradient for array, gradient in zip(learnt, gradients, strict=True)
                ] + statistics
                state = [
                    torch.where(learns.reshape(-1, *[1] * (new.ndim - 1)), new, old)
                    for new, old in zip(after, state, strict=True)
                ]
        return [[array[place].numpy().copy() for array in state] for place in range(len(networks))]

    def accuracy(self, networks: list[Weights]) -> Array:
        """Return each network's accuracy on the held-out images, in percent."""
        repeats = len(networks) // len(self.held_out)
        rows = torch.from_numpy(np.repeat(self.held_out, repeats, axis=0))
        state = [torch.from_numpy(np.stack(arrays)) for arrays in zip(*networks, strict=True)]
        answers, _ = self._forward_pass(state[:LEARNT], state[LEARNT:], self.x[rows], learning=False)
        return 100 * (answers.argmax(2) == self.y[rows]).float().mean(dim=1).numpy()

    def train_federated(self, average: Average) -> Array:
        """Simulate federated training by three hospitals once per seed; return the final accuracies in percent.

        `average` is the function that aggregates the hospitals' trained weights in each round.
        """
        common = [self.initial(seed) for seed in range(len(self.shares))]
        images = [own for shares in self.shares for own in shares]
        for number in range(1, ROUNDS + 1):
            trained = self.trained([base for base in common for _ in range(3)], images, number)
            for seed, shares in enumerate(self.shares):
                updates = [(trained[3 * seed + site], len(own)) for site, own in enumerate(shares)]
                common[seed] = average(number, common[seed], updates)
        return self.accuracy(common)

    def train_separately(self, images: Sequence[Array]) -> Array:
        """Train one network on each set of images without federation, and return the mean accuracy for each seed."""
        repeats = len(images) // len(self.shares)
        networks = [self.initial(place // repeats) for place in range(len(images))]
        for number in range(1, ROUNDS + 1):
            networks = self.trained(networks, images, number)
        return self.accuracy(networks).reshape(-1, repeats).mean(axis=1)

    def _forward_pass(self, weights: Any, statistics: Any, x: Any, *, learning: bool) -> Any:
        """Run several small convolutional networks at once, each on its own batch of images.

        Return the logits, `[networks, images, 10]`, and the running mean and variance of batch normalisation. With
        `learning` (training mode), batch normalisation uses the batch's own statistics and updates the running ones.
        """
        kernel, bias, scale, shift, last, last_bias = weights
        features = torch.einsum("nipk,nck->nicp", x, kernel) + bias[:, None, :, None]
        if self.normalisation == "GroupNorm":
            halves = features.reshape(*features.shape[:2], 2, -1)
            centred = halves - halves.mean(3, keepdim=True)
            features = (centred / (halves.var(3, correction=0, keepdim=True) + 1e-5).sqrt()).reshape(features.shape)
        else:
            mean, variance = statistics
            if learning:
                mean, variance = features.mean((1, 3)), features.var((1, 3), correction=0)
                count = features.shape[1] * features.shape[3]
                now = (mean.detach(), variance.detach() * count / (count - 1))
                statistics = [0.9 * old + 0.1 * new for old, new in zip(statistics, now, strict=True)]
            features = (features - mean[:, None, :, None]) / (variance[:, None, :, None] + 1e-5).sqrt()
        features = features * scale[:, None, :, None] + shift[:, None, :, None]
        answers = torch.einsum("nif,ncf->nic", features.relu().flatten(2), last) + last_bias[:, None]
        return answers, list(statistics)


def by_flower(_number: int, _base: Weights, updates: list[tuple[Weights, int]]) -> Weights:
    """Aggregate the hospitals' trained weights with Flower's FedAvg."""
    return list(flowers_average(updates))


def with_last_bits(number: int, base: Weights, updates: list[tuple[Weights, int]]) -> Weights:
    """Aggregate with Flower's FedAvg, then add Gaussian noise of about the size of floating-point rounding errors.

    This control shows how much the final accuracy varies from rounding alone.
    """
    random = np.random.default_rng(number)
    return [
        (array + random.normal(0, LAST_BITS, array.shape)).astype(np.float32)
        for array in by_flower(number, base, updates)
    ]


def masked(number: int, base: Weights, updates: list[tuple[Weights, int]]) -> Weights:
    """Aggregate the updates as a masked round does: quantise, mask, and sum them exactly."""
    keys = {name: sample_key(name) for name in MEMBERS}
    weights = {name: count for name, (_, count) in zip(MEMBERS, updates, strict=True)}
    with tempfile.TemporaryDirectory(dir="/dev/shm" if Path("/dev/shm").is_dir() else None) as temporary:
        folder = Path(temporary)
        model, inputs = _write_blob_file(ModelBlob(_as_named_tensors(base)), folder / "base"), []
        for name, (trained, count) in zip(MEMBERS, updates, strict=True):
            others = {other: key.public for other, key in keys.items() if other != name}
            mask = PairMask.of(name, keys[name].secrets(ROUND, "t", number, name, others))
            weighing = UpdateWeighting(count, sum(weights.values()), F, BOUND, {"rule": "none"})
            header = UpdateHeader("t", number, name, model.digest, count, F)
            delta = _as_named_tensors([before - after for before, after in zip(base, trained, strict=True)])
            file = _write_blob_file(masked_blob(header, weighing, delta, mask), folder / name)
            inputs.append(UpdateInput(name, file.path, file.digest, file.size, count))
        summed = aggregate(
            RoundInputs(
                task="t",
                round=number,
                attempt=1,
                base=model.digest,
                model=model,
                state=None,
                updates=tuple(inputs),
                f=F,
                bound=BOUND,
                max_examples=2**53 - 1,
                server={"step": "fedavg", "learning_rate": "1"},
                rule={"rule": "none"},
                groups=(weights,),
            ),
            folder,
        )
        return [
            array.copy()
            for array in read_model(summed.model.path, summed.model.digest, summed.model.size).tensors.arrays()
        ]


def main(seeds: int) -> None:
    """Print a table that compares the accuracy of local, pooled, Flower FedAvg and securely aggregated training."""
    torch.set_num_threads(1)
    heads = ("", "learning rate", "alone", "pooled", "Flower", "masked", "masked less Flower", "last bits less Flower")
    print(f"| {' | '.join(heads)} |\n{'|--:' * len(heads)}|")
    for normalisation, rate in WAYS:
        trials = Trials(seeds, normalisation, rate)
        local = trials.train_separately([own for shares in trials.shares for own in shares])
        pooled = trials.train_separately([np.concatenate(shares) for shares in trials.shares])
        flower, with_masks, perturbed = (
            trials.train_federated(average) for average in (by_flower, masked, with_last_bits)
        )
        means = " | ".join(f"{reached.mean():.1f} %" for reached in (local, pooled, flower, with_masks))
        intervals = f"{_interval(with_masks - flower)} | {_interval(perturbed - flower)}"
        print(f"| {normalisation} | {rate} | {means} | {intervals} |", flush=True)


def _interval(differences: Array) -> str:
    """Format the mean of paired differences in accuracy with its 95% t-interval, as in "+0.12 ± 0.30"."""
    count = len(differences)
    reach = student.ppf(0.975, count - 1) * differences.std(ddof=1) / count**0.5
    return f"{differences.mean():+.2f} ± {reach:.2f}"


def _as_named_tensors(weights: Weights) -> Tensors:
    """Convert a list of weight arrays to `Tensors` with the names "0", "1" and so on."""
    return Tensors.in_order([(str(number), array) for number, array in enumerate(weights)])


def _write_blob_file(blob: Blob, path: Path) -> BlobFile:
    """Serialise a model or update to `path`, and return the file's path, SHA-256 digest and size."""
    data = encode(blob)
    path.write_bytes(data)
    return BlobFile(path, sha256(data).hexdigest(), len(data))


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 10)
