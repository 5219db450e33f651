"""The second job: an ordinary PyTorch script with a loader, batch normalisation, dropout and Adam.

Flower's clients and own code in fabric-fl both use it, through the same functions as `keras_training`. This script was
not tuned for either. To keep it so, change nothing here because of a measurement.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from bench.fashion.data import CLASSES, SIDE, Examples

_BATCH_SIZE = 32


def build(seed: int) -> nn.Module:
    """Return a convolutional network with 105,962 trainable weights, initialised from a seed."""
    torch.manual_seed(seed)
    return nn.Sequential(
        *(nn.Conv2d(1, 16, 3, padding=1), nn.BatchNorm2d(16), nn.ReLU(), nn.MaxPool2d(2)),
        *(nn.Conv2d(16, 32, 3, padding=1), nn.BatchNorm2d(32), nn.ReLU(), nn.MaxPool2d(2)),
        *(nn.Flatten(), nn.Dropout(0.25), nn.Linear(32 * (SIDE // 4) ** 2, 64), nn.ReLU(), nn.Linear(64, CLASSES)),
    )


def prepare(examples: Examples, *, is_training: bool) -> DataLoader:
    """Return a loader of the images and their labels, which shuffles them for training."""
    images, labels = torch.from_numpy(examples.x).reshape(-1, 1, SIDE, SIDE), torch.from_numpy(examples.y).long()
    return DataLoader(TensorDataset(images, labels), _BATCH_SIZE, shuffle=is_training)


def count(batches: DataLoader) -> int:
    """Return the number of images."""
    return len(batches.dataset)


def fit(net: nn.Module, batches: DataLoader) -> None:
    """Train the network for one epoch, with a new optimiser."""
    optimizer = torch.optim.Adam(net.parameters())
    net.train()
    for x, y in batches:
        optimizer.zero_grad()
        nn.functional.cross_entropy(net(x), y).backward()
        optimizer.step()


@torch.no_grad()
def evaluate(net: nn.Module, batches: DataLoader) -> dict[str, float]:
    """Return the network's loss and accuracy."""
    net.eval()
    outputs, y = map(torch.cat, zip(*((net(x), y) for x, y in batches), strict=True))
    accuracy = (outputs.argmax(1) == y).float().mean()
    return {"loss": nn.functional.cross_entropy(outputs, y).item(), "accuracy": accuracy.item()}


def get_weights(net: nn.Module) -> list[np.ndarray]:
    """Return the weights and the running statistics. The counters of batches do not affect the network's output."""
    return [tensor.numpy() for tensor in _sent(net)]


def set_weights(net: nn.Module, weights: Sequence[np.ndarray]) -> None:
    """Copy arrays in the order of `get_weights` into the network."""
    for tensor, array in zip(_sent(net), weights, strict=True):
        tensor.copy_(torch.tensor(array))


def _sent(net: nn.Module) -> list[torch.Tensor]:
    return [tensor for tensor in net.state_dict().values() if tensor.is_floating_point()]
