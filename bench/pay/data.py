"""Load data sets from scikit-learn and statsmodels, and divide them among organisations."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import NamedTuple

import numpy as np

from fabric_fl.learning import ModelDescription, describe_mlp


class Examples(NamedTuple):
    """Features, float32[n, features], and their labels."""

    x: np.ndarray
    y: np.ndarray

    def take(self, chosen: np.ndarray) -> Examples:
        """Return the examples that `chosen` selects, by indices or mask."""
        return Examples(self.x[chosen], self.y[chosen])


class Dataset(NamedTuple):
    """Records to learn from.

    Attributes:
        kind: `classes`, `binary` or `regression`.
        y: The targets, float32[n, outputs]; classes are one-hot.
        classes: The class of each record, int64[n]; in a regression, the target's quintile.
    """

    kind: str
    x: np.ndarray
    y: np.ndarray
    classes: np.ndarray

    def wrong_labels(self, records: np.ndarray, random: np.random.Generator) -> np.ndarray:
        """Return corrupted labels for these records: another class, or in a regression a random record's target."""
        if self.kind == "classes":
            count = self.y.shape[1]
            return np.eye(count)[(self.classes[records] + random.integers(1, count, len(records))) % count]
        if self.kind == "binary":
            return 1 - self.y[records]
        return self.y[random.integers(len(self.y), size=len(records))]


@cache
def dataset(name: str) -> Dataset:
    """Load or generate a data set by name: `digits`, `cancer`, `diabetes`, `voters`, `friedman` or `synthetic`.

    README.md credits their sources.
    """
    from sklearn import datasets  # Imported late, because it is slow.

    if name == "digits":
        x, y = datasets.load_digits(return_X_y=True)
        return Dataset("classes", (x / 16).astype(np.float32), np.eye(10, dtype=np.float32)[y], y)
    if name == "voters":
        from statsmodels.datasets import anes96

        table = anes96.load_pandas().data
        x, y = table.drop(columns=["vote", "popul"]).to_numpy(), table["vote"].to_numpy(np.int64)
    elif name == "synthetic":  # 30 readings, and a plane that divides the two classes
        random = np.random.default_rng(0)
        x = random.normal(size=(1300, 30))
        y = (x @ random.normal(size=30) > 0).astype(np.int64)
    elif name == "friedman":
        x, y = datasets.make_friedman1(1000, noise=1.0, random_state=0)
    else:
        x, y = {"cancer": datasets.load_breast_cancer, "diabetes": datasets.load_diabetes}[name](return_X_y=True)
    x = ((x - x.mean(0)) / x.std(0)).astype(np.float32)
    if name in ("diabetes", "friedman"):
        fifths = y.argsort().argsort() * 5 // len(y)
        return Dataset("regression", x, ((y - y.mean()) / y.std())[:, None].astype(np.float32), fifths)
    return Dataset("binary", x, y[:, None].astype(np.float32), y)


class Problem(NamedTuple):
    """A learning problem: the data and a model."""

    examples: Examples
    model: ModelDescription


def digits() -> Problem:
    """Return scikit-learn's handwritten digits, and a small neural network that fabric-fl can train on them."""
    data = dataset("digits")
    return Problem(Examples(data.x, data.classes), describe_mlp([64, 32, 10], "sparse_categorical_crossentropy"))


def divided(
    examples: Examples, shares: Sequence[float], random: np.random.Generator, *, skewed: bool = False
) -> tuple[list[Examples], Examples]:
    """Return each organisation's examples, and a held-out fifth of all examples.

    Args:
        shares: The organisations' relative sizes.
        skewed: Whether the class proportions differ (non-IID), drawn from a Dirichlet distribution with 0.5.
    """
    order = random.permutation(len(examples.y))
    unseen, order = order[: len(order) // 5], order[len(order) // 5 :]
    if not skewed:
        ends = np.rint(np.cumsum(shares) / sum(shares) * len(order)).astype(int)
        return [examples.take(part) for part in np.split(order, ends[:-1])], examples.take(unseen)
    parts = skewed_by_class(examples.y, order, len(shares), random)
    return [examples.take(random.permutation(part)) for part in parts], examples.take(unseen)


def skewed_by_class(
    classes: np.ndarray, order: np.ndarray, count: int, random: np.random.Generator, concentration: float = 0.5
) -> list[list[int]]:
    """Split records among `count` organisations, each class in Dirichlet proportions, so that sizes differ too."""
    parts: list[list[int]] = [[] for _ in range(count)]
    for class_ in np.unique(classes):
        members = order[classes[order] == class_]
        ends = np.rint(np.cumsum(random.dirichlet([concentration] * count)) * len(members)).astype(int)
        for part, chosen in zip(parts, np.split(members, ends[:-1]), strict=True):
            part.extend(chosen)
    least = 20  # so that every organisation can train and measure
    for part in parts:
        part.extend(random.choice(order, max(0, least - len(part)), replace=False))
    return parts


def skewed_equally(classes: np.ndarray, count: int, random: np.random.Generator) -> list[list[int]]:
    """Split records into `count` non-IID parts of equal size, and return each part's record indices.

    Each part's class proportions are drawn from Dirichlet(0.5). The parts take turns to pick one remaining record each.
    """
    mixes = random.dirichlet([0.5] * (classes.max() + 1), count) + 1e-9
    wishes = [iter(np.argsort(random.exponential(size=len(classes)) / mix[classes]).tolist()) for mix in mixes]
    parts: list[list[int]] = [[] for _ in range(count)]
    taken = set()
    for _ in range(len(classes) // count):
        for part, wish in zip(parts, wishes, strict=True):
            part.append(next(record for record in wish if record not in taken))
            taken.add(part[-1])
    return parts
