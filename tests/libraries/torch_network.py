"""A small PyTorch network and its task, with few imports so that a new process can load it quickly."""

import hashlib

import numpy as np
import torch
from torch import nn

from fabric_fl.learning import TrainingTask
from fabric_fl.learning.torch.model import describe_torch_model
from fabric_fl.learning.torch.trainer import TorchTrainer

LOSS = "sparse_categorical_crossentropy_from_logits"


def network(normalisation=nn.BatchNorm2d, activation=nn.ReLU):
    torch.manual_seed(1)
    norm = nn.GroupNorm(2, 8) if normalisation is nn.GroupNorm else normalisation(8)
    return nn.Sequential(nn.Conv2d(1, 8, 3), norm, activation(), nn.Flatten(), nn.Linear(288, 10))


def described(net=None, **options):
    return describe_torch_model(net or network(), options.pop("loss", LOSS), (1, 8, 8), **options)


def task_of(description, **changes):
    facts = {"optimizer": "sgd", "learning_rate": "0.1", "epochs": 1, "batch_size": 16, "max_examples": 10_000}
    return TrainingTask(description.kind, description.architecture, description.loss, **facts | changes)


def bits_of_an_update():
    random = np.random.default_rng(1)
    images, labels = random.random((64, 1, 8, 8), np.float32), random.integers(0, 10, 64)
    description = described(network(nn.GroupNorm))
    trainer = TorchTrainer((images, labels), model=network(nn.GroupNorm))
    result = trainer.train(task_of(description), description.initial, 5)
    return hashlib.sha256(result.delta.flat().tobytes()).hexdigest()
