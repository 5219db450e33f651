"""Small models for `job.private`, each written in right and in wrong ways.

A record has four features, followed by a sequence of up to six codes that is padded with zeros.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

import torch
from opacus.validators import ModuleValidator
from torch import nn
from torch.nn.utils.rnn import pack_padded_sequence, pad_packed_sequence

LENGTH, CODES = 6, 12
CLASSES = torch.randn(2, 4, generator=torch.Generator().manual_seed(1))


def records(count, seed=0):
    """Return records and labels. Only the last record has six codes."""
    generator = torch.Generator().manual_seed(seed)
    lengths = torch.randint(1, LENGTH, (count, 1), generator=generator)
    lengths[-1] = LENGTH
    codes = torch.randint(1, CODES, (count, LENGTH), generator=generator) * (torch.arange(LENGTH) < lengths)
    features = torch.randn(count, 4, generator=generator)
    return torch.cat([features, codes], 1), (features[:, 0] + codes[:, 0] / CODES > 0.5).long()


def codes_of(x):
    return x[:, 4:].long()


def lengths_of(x):
    return (codes_of(x) > 0).sum(1)


def longest_first(x):
    return lengths_of(x).argsort(descending=True, stable=True)


class Layers(nn.Module):
    def __init__(self):
        super().__init__()
        self.first, self.dropout, self.head = nn.Linear(4, 8), nn.Dropout(0.3), nn.Linear(8, 2)

    def forward(self, x):
        return self.head(self.dropout(self.first(x[:, :4]).tanh()))


class Recurrent(nn.Module):
    def __init__(self, kind=nn.LSTM, *, enforce_sorted=None, has_trained_head=True):
        super().__init__()
        self.codes, self.recurrent = nn.Embedding(CODES, 4), kind(4, 4, batch_first=True, bidirectional=kind is nn.GRU)
        self.dropout, self.enforce_sorted = nn.Dropout(0.3), enforce_sorted
        self.head = nn.Linear(8 if kind is nn.GRU else 4, 2).requires_grad_(has_trained_head)

    def forward(self, x):
        steps = self.dropout(self.codes(codes_of(x)) + x[:, None, :4])
        if self.enforce_sorted is None:
            return self.head(self.recurrent(steps)[0][:, -1])
        packed = pack_padded_sequence(steps, lengths_of(x), batch_first=True, enforce_sorted=self.enforce_sorted)
        return self.head(pad_packed_sequence(self.recurrent(packed)[0], batch_first=True)[0].sum(1))


class Pooling(nn.Module):
    """Pads to the longest record of its batch."""

    def __init__(self, *, counts_padding):
        super().__init__()
        self.codes, self.dropout, self.head = nn.Embedding(CODES, 4), nn.Dropout(0.3), nn.Linear(4, 2)
        self.counts_padding = counts_padding

    def forward(self, x):
        codes = codes_of(x)[:, : lengths_of(x).max()]
        counts = ((codes > 0) | self.counts_padding)[..., None]
        return self.head((self.dropout(self.codes(codes)) * counts).sum(1) / counts.sum(1) + x[:, :4])


class Attending(nn.Module):
    def __init__(self, *, batch_first=True, transposes=False, shares_positions=False):
        super().__init__()
        self.codes, self.positions, self.head = nn.Embedding(CODES, 4), nn.Embedding(LENGTH, 4), nn.Linear(4, 2)
        self.encoder = nn.TransformerEncoderLayer(4, 2, 8, batch_first=batch_first)
        self.transposes, self.shares_positions = transposes, shares_positions

    def forward(self, x):
        positions = torch.arange(LENGTH).expand(1 if self.shares_positions else len(x), -1)
        steps = self.codes(codes_of(x)) + self.positions(positions) + x[:, None, :4]
        return self.head(
            self.encoder(steps.transpose(0, 1)).mean(0) if self.transposes else self.encoder(steps).mean(1)
        )


class Matching(nn.Module):
    """Encodes the records and a description of each class with the same layer."""

    def __init__(self, *, shares_classes):
        super().__init__()
        self.encoder, self.shares_classes = nn.Linear(4, 4), shares_classes

    def forward(self, x):
        classes = self.encoder(CLASSES if self.shares_classes else CLASSES.expand(len(x), -1, -1))
        return (self.encoder(x[:, :4])[:, None] * classes).sum(2)


class Towers(nn.Module):
    """Only one of two layers gets the rows in the order of their lengths, and no trained layer follows."""

    def __init__(self):
        super().__init__()
        self.plain, self.sorted = nn.Linear(4, 2), nn.Linear(4, 2)

    def forward(self, x):
        order = longest_first(x)
        return self.plain(x[:, :4]) + self.sorted(x[order, :4])[order.argsort()]


def backbone(x, *, is_training):
    """Return the records with the features that a frozen network outside of the module computes."""
    return torch.cat([nn.BatchNorm1d(4).requires_grad_(False).train(is_training)(x[:, :4]), x[:, 4:]], 1)


class Model(NamedTuple):
    """A module, and what its loop does with a batch first."""

    make: Callable
    is_right: bool = True
    is_sorted: bool = False
    outside: Callable = lambda x: x

    def build(self):
        torch.manual_seed(0)
        return ModuleValidator.fix(self.make())

    def outputs_and_labels(self, net, x, y):
        order = longest_first(x) if self.is_sorted else slice(None)
        return net(self.outside(x[order])), y[order]


MODELS = {
    "layers": Model(Layers),
    "padded": Model(Recurrent),
    "sorted, then packed": Model(partial(Recurrent, enforce_sorted=True), is_sorted=True),
    "packed in both directions, with a frozen head": Model(
        partial(Recurrent, nn.GRU, enforce_sorted=True, has_trained_head=False), is_sorted=True
    ),
    "packed": Model(partial(Recurrent, enforce_sorted=False), False),
    "packed, with a frozen head": Model(partial(Recurrent, enforce_sorted=False, has_trained_head=False), False),
    "padded to the longest": Model(partial(Pooling, counts_padding=False)),
    "padding that counts": Model(partial(Pooling, counts_padding=True), False),
    "attention": Model(Attending),
    "attention with the sequence first": Model(partial(Attending, batch_first=False, transposes=True), False),
    "attention across records": Model(partial(Attending, batch_first=False), False),
    "shared positions": Model(partial(Attending, shares_positions=True), False),
    "repeated classes": Model(partial(Matching, shares_classes=False)),
    "shared classes": Model(partial(Matching, shares_classes=True), False),
    "towers in two orders": Model(Towers, False),
    "backbone": Model(Layers, outside=partial(backbone, is_training=False)),
    "backbone in training mode": Model(Layers, False, outside=partial(backbone, is_training=True)),
}
