"""An example PyTorch script with which a clinic joins a federated training task.

Run it as `python take_part.py ORGANISATION SCANS.npz`. Add `plain-updates` to agree to a task without masks.

Put in your own data, network and loop. `main` shows what a training script needs to take part.
"""

import sys
from typing import Any

import numpy as np
import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from fabric_fl import Participant
from fabric_fl.learning import TorchTrainer

TASK = "scans"


def network() -> Any:
    """Build the small convolutional network that classifies 8 x 8 images of digits.

    The example's task file refers to this function by name, so that all clinics train the same architecture.
    """
    return nn.Sequential(nn.Conv2d(1, 16, 3), nn.GroupNorm(4, 16), nn.ReLU(), nn.Flatten(), nn.Linear(576, 10))


def dataset(file: str, kind: str) -> Any:
    """Load a clinic's scans `[n, 1, 8, 8]` and labels: training data if `kind` is "", held-out data if "_holdout"."""
    with np.load(file) as arrays:
        return TensorDataset(*(torch.from_numpy(arrays[name + kind]) for name in ("x", "y")))


def train(net: Any, data: Any, epochs: int, learning_rate: float) -> None:
    """Train the neural network `net` in place on the data set `data`, by SGD with momentum and cross-entropy loss."""
    optimizer = torch.optim.SGD(net.parameters(), lr=learning_rate, momentum=0.9)
    for _ in range(epochs):
        for images, labels in DataLoader(data, batch_size=16, shuffle=True):
            optimizer.zero_grad()
            nn.functional.cross_entropy(net(images), labels).backward()
            optimizer.step()


def main(organisation: str, file: str, *accept: str) -> None:
    """Train as a clinic in the example task `scans` until it ends; save the final weights beside the data file."""
    data = dataset(file, "")

    def fit(net: Any, job: Any) -> None:
        train(net, data, job.epochs, job.learning_rate)

    trainer = TorchTrainer(data, holdout=dataset(file, "_holdout"), model=network(), fit=fit)
    with Participant.connect(organisation, trainer=trainer) as me:
        net = me.module(me.run(TASK, accept=accept))
    torch.save(net.state_dict(), file.replace(".npz", ".pt"))


if __name__ == "__main__":
    main(*sys.argv[1:])
