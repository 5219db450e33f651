"""The role of each of a model's arrays in training, and the patterns with which a task's creator changes it.

The creator calls `weights_of(model, send=…, statistics=…, local=…)` with glob patterns of array names. These select
further arrays to average, arrays to average without the server optimiser, and arrays that each organisation keeps.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from fnmatch import fnmatchcase
from math import prod
from typing import Any, NamedTuple

from fabric_fl.learning.errors import ModelError

CHOICES = ("send", "statistics", "local")
"""The arguments of `weights_of` that take patterns."""

_STATISTICS = ("running_mean", "running_var", "moving_mean", "moving_variance", "batch_stats")


class Role(Enum):
    """How one of a model's arrays is treated in training, and so whether it is sent in updates."""

    TRAINED = auto()
    STATISTIC = auto()  # It is sent and averaged without the server optimiser, as BatchNorm's running mean is.
    FROZEN = auto()  # It is not sent, must be the same everywhere, and must not change.
    INTEGER = auto()  # It is not sent. It is either a counter, or the same everywhere and constant.
    VOCABULARY = auto()  # It is not among the library's weights, and must be the same everywhere and constant.
    LOCAL = auto()  # The task's creator has declared that it stays in each organisation.
    METRIC = auto()  # It is the state of a metric, and no part of the model.
    TIED = auto()  # It is the same tensor as an earlier array, under a second name.


class Part(NamedTuple):
    """One array of a user's model: its name, its value as the library's own tensor, and its role in training."""

    name: str
    value: Any
    role: Role

    @property
    def plain_name(self) -> str:
        """The name as patterns and messages have it: without the `:0` that Keras 2 appends."""
        return self.name.removesuffix(":0")

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape of this array of the model; () for a plain number."""
        shape = tuple(getattr(self.value, "shape", ()))
        if None in shape:  # A variable of TensorFlow may leave its length open, as the weights of TF-IDF do.
            shape = self.value.numpy().shape
        return tuple(map(int, shape))

    @property
    def is_sent(self) -> bool:
        """Whether updates contain this array."""
        return self.role in (Role.TRAINED, Role.STATISTIC)

    @property
    def is_replaced(self) -> bool:
        """Whether the PEFT library has replaced this weight by a trainable copy. It is unused, so it may differ."""
        return ".original_module." in self.name

    @property
    def is_in_frozen_digest(self) -> bool:
        """Whether the task's digest of the frozen weights covers this array."""
        return self.role is Role.FROZEN and not self.is_replaced

    @property
    def is_scalar_counter(self) -> bool:
        """Whether this is a single integer, such as BatchNorm's number of batches, which always stays local."""
        return self.role is Role.INTEGER and prod(self.shape) <= 1

    @property
    def is_compared(self) -> bool:
        """Whether the task has a checksum of this array, with which each organisation compares its own."""
        return self.role in (Role.FROZEN, Role.INTEGER, Role.VOCABULARY) and not self.is_scalar_counter


def is_running_statistic(name: str) -> bool:
    """Return whether an array's name is one that PyTorch, Keras or Flax give to a running mean or variance."""
    return any(word in name for word in _STATISTICS)


def first_places(parts: Sequence[Part]) -> dict[int, int]:
    """Return the first position of each tensor by its `id`. A tied weight has further ones."""
    return {id(part.value): place for place, part in reversed(list(enumerate(parts)))}


def matching(parts: Sequence[Part], pattern: str) -> list[int]:
    """Return the positions of the arrays that a pattern selects. `#3` selects the array at position 3.

    The second name of a tied weight stands for the first. A counter is selected only by its whole name.
    """
    first = first_places(parts)
    return [
        first[id(part.value)] if part.role is Role.TIED else place
        for place, part in enumerate(parts)
        if part.role not in (Role.METRIC, Role.VOCABULARY)
        and (
            pattern in (f"#{place}", part.plain_name)
            or (fnmatchcase(part.plain_name, pattern) and not part.is_scalar_counter)
        )
    ]


def named_places(parts: Sequence[Part], chosen: Mapping[str, Sequence[str]]) -> set[int]:
    """Return the positions of the arrays that any pattern of `send`, `statistics` or `local` selects."""
    return {place for patterns in chosen.values() for pattern in patterns for place in matching(parts, pattern)}


def with_chosen_roles(parts: Sequence[Part], chosen: Mapping[str, Sequence[str]]) -> list[Part]:
    """Return the arrays with the roles that the patterns of `send`, `statistics` and `local` give them."""
    result = list(parts)
    for choice in CHOICES:
        for place in {place for pattern in chosen.get(choice, ()) for place in matching(parts, pattern)}:
            result[place] = parts[place]._replace(role=_chosen_role(parts[place], choice))
    return result


def require_patterns(parts: Sequence[Part], chosen: Mapping[str, Sequence[str]]) -> None:
    """Raise ModelError if a pattern selects no array, or if an array would be both sent and local."""
    places: dict[str, set[int]] = {choice: set() for choice in CHOICES}
    for choice, patterns in chosen.items():
        for pattern in patterns:
            if not (selected := matching(parts, pattern)):
                names = [part.plain_name for part in parts]
                shown = names if len(names) <= 8 else [*names[:4], "…", *names[-4:]]
                raise ModelError(
                    f"`{choice}` names {pattern!r}, and the model has no such array",
                    code="FL-MODEL-OPTION",
                    remedy=f'Write names, or patterns such as "head.*". The model has {", ".join(shown)}.',
                )
            places[choice].update(selected)
    if both := places["local"] & (places["send"] | places["statistics"]):
        raise ModelError(
            f"{parts[min(both)].name} cannot be both sent and local",
            code="FL-MODEL-OPTION",
            remedy="Write narrower patterns, so that only one argument of `weights_of` selects it.",
        )


def _chosen_role(part: Part, choice: str) -> Role:
    if choice == "local":
        return Role.LOCAL
    # Integers are only averaged too, because momentum or an adaptive step makes no sense for them.
    is_statistic = choice == "statistics" or part.role in (Role.STATISTIC, Role.INTEGER)
    return Role.STATISTIC if is_statistic or is_running_statistic(part.name) else Role.TRAINED
