"""Studies whose models have a part that everybody writes alike, and one that a round opens.

What all write alike follows from the model before, so that the newest model is enough to go on from and to read. It is
a list of float64, whose 64 bits are eight digits each, without a secret. What is opened are sums.
"""

from __future__ import annotations

from abc import abstractmethod
from typing import Any

import numpy as np
import numpy.typing as npt

from fabric_fl.analyses import encoding
from fabric_fl.analyses.computation import Model, Study
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.regression.design_matrix import Float64

BITS = 40
"""Sums are sent in steps of 2^-40."""

_DIGITS = 8  # of a number that everybody writes alike


class MultiRoundStudy(Study):
    """A study of several rounds."""

    width = 12
    can_count_flow = True

    @property
    @abstractmethod
    def length(self) -> int:
        """Return how many numbers everybody writes alike."""

    @property
    @abstractmethod
    def room(self) -> int:
        """Return how many totals a round opens at most."""

    def expected(self, before: Model | None) -> Float64:
        """Return what everybody writes alike after the model before; None for the initial one.

        Where a study does not say otherwise, this is what its first round has counted.

        Raises:
            StudyError: The organisations did not write that model alike (FL-MODEL-STATE).
        """
        if before is None:
            return np.zeros(self.length)
        alike, opened = self.parts_of(before)
        return alike if alike.any() else np.array([float(total) for total in opened[: self.length].tolist()])

    @property
    def count(self) -> int:
        """Return how many totals an organisation sends."""
        return self.length + self.room + self.flow_count

    @property
    def size(self) -> int:
        """Return how many numbers the model has."""
        return _DIGITS * self.length + self.width * (self.room + self.flow_count)

    @property
    def secrets(self) -> int:
        """Return how many secret bytes hide what an organisation's digits are."""
        return (self.width - 1) * (self.room + self.flow_count)

    def joint(self, alike: Float64, opened: encoding.Integers) -> encoding.Integers:
        """Return the totals of a round: the bits of what all write alike, and an organisation's own sums."""
        bits = [int(number) for number in alike.view(np.uint64).tolist()]
        rest = [0] * (self.room - len(opened))
        return np.array([*bits, *(int(number) for number in opened.tolist()), *rest, *self.flow_totals()], object)

    def digits(self, totals: encoding.Integers, secret: npt.NDArray[np.uint8] | None) -> npt.NDArray[np.float64]:
        """Return the digits of what all write alike without a secret, and those of the sums with it."""
        alike, own = totals[: self.length], totals[self.length :]
        hidden = None if secret is None else secret.reshape(len(own), -1)
        return np.concatenate([encoding.digits(alike, _DIGITS), encoding.digits(own, self.width, hidden)])

    def parts_of(self, model: Model) -> tuple[Float64, encoding.Integers]:
        """Return what all have written alike into a committed model, and what its round has opened.

        Raises:
            StudyError: They did not write it alike (FL-MODEL-STATE).
        """
        border = _DIGITS * self.length
        added = np.rint(model[:border].astype(np.float64) * self.organisations).astype(np.int64)
        digits, rest = np.divmod(added, self.organisations)
        if rest.any() or digits.min(initial=0) < 0 or digits.max(initial=0) > 255:
            raise not_alike()
        alike: Float64 = digits.astype(np.uint8).view(np.float64)
        return alike, encoding.totals(model[border:], self.organisations, self.width)[: self.room]

    def repeated(self, opened: encoding.Integers) -> encoding.Integers:
        """Return sums that everybody has sent again, once.

        Raises:
            StudyError: They did not send the same ones (FL-MODEL-STATE).
        """
        if any(total % self.organisations for total in opened.tolist()):
            raise not_alike()
        return np.asarray(opened // self.organisations)

    def follows(self, before: Model | None, model: Model) -> bool:
        """Return whether all have written what follows from the model before."""
        try:
            return self.parts_of(model)[0].tobytes() == self.expected(before).tobytes()
        except StudyError:
            return False


class Reader:
    """Take one part of a list of numbers after the other."""

    def __init__(self, numbers: npt.NDArray[Any]) -> None:
        self._numbers = numbers
        self._place = 0

    def take(self, count: int) -> npt.NDArray[Any]:
        numbers = self._numbers[self._place : self._place + count]
        self._place += count
        return numbers


def not_alike() -> StudyError:
    """Return the error for a model that the organisations did not write alike."""
    return StudyError(
        "the organisations did not write the same numbers into the model",
        code="FL-MODEL-STATE",
        remedy="`fabric-fl audit TASK` names the round. One of them runs a changed program, or its data changed.",
    )
