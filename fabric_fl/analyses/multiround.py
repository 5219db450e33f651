"""The base class of analyses that need several federated rounds, and carry their state from one round to the next.

A committed model is the mean of the organisations' updates. Each update holds a shared state (the progress so far) and
the organisation's totals for this round. All derive the same state from the previous model, so it survives averaging
unchanged, and the newest model is enough to continue and to report. Each float64 of the state is sent as its eight
bytes, and each total as base-256 digits (`encoding.py`).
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

_DIGITS = 8  # per float64 of the shared state


class MultiRoundStudy(Study):
    """The base class of analyses that carry their progress, such as earlier rounds' sums, in a shared state."""

    width = 12
    can_count_flow = True

    @property
    @abstractmethod
    def length(self) -> int:
        """Return how many numbers the shared state has, which carries the analysis's progress from round to round."""

    @property
    @abstractmethod
    def max_totals(self) -> int:
        """Return the most totals (sums over records) that an organisation sends in any one round of the analysis."""

    def expected_state(self, before: Model | None) -> Float64:
        """Return the vector that carries the analysis's progress into the round after the committed model `before`.

        Every organisation puts an identical copy into its update. In round 1, `before` is None and the vector is all
        zeros. After that, it holds by default the first round's counts, summed over all organisations.

        Raises:
            StudyError: The updates behind `before` held different copies of the vector (FL-MODEL-STATE).
        """
        if before is None:
            return np.zeros(self.length)
        shared_state, combined = self.unpack_model(before)
        return (
            shared_state
            if shared_state.any()
            else np.array([float(total) for total in combined[: self.length].tolist()])
        )

    @property
    def count(self) -> int:
        """Return how many integers an organisation's update has: progress, sums over records and participant counts."""
        return self.length + self.max_totals + self.flow_count

    @property
    def size(self) -> int:
        """Return the length of the model vector: the base-256 digits of the progress and of one round's sums."""
        return _DIGITS * self.length + self.width * (self.max_totals + self.flow_count)

    @property
    def secrets(self) -> int:
        """Return how many secret random bytes an organisation needs to encode its totals for one round.

        The bytes randomise the base-256 digits of each total without changing its value; see `encoding.py`.
        """
        return (self.width - 1) * (self.max_totals + self.flow_count)

    def pack_update(self, shared_state: Float64, combined: encoding.Integers) -> encoding.Integers:
        """Return an organisation's update for one round as a single vector of integers.

        It has three parts. The first is `shared_state`, the analysis's progress, with each float64 as its 64-bit
        pattern. The second is `combined`, the organisation's sums over its records, padded with zeros. The third holds
        its counts of available, excluded and analysed people.
        """
        bits = [int(number) for number in shared_state.view(np.uint64).tolist()]
        rest = [0] * (self.max_totals - len(combined))
        return np.array([*bits, *(int(number) for number in combined.tolist()), *rest, *self.flow_totals()], object)

    def digits(self, totals: encoding.Integers, secret: npt.NDArray[np.uint8] | None) -> npt.NDArray[np.float64]:
        """Encode an organisation's update as base-256 digits, which federated averaging can add exactly.

        The update starts with the analysis's progress, which all organisations send identically, followed by this
        organisation's sums. `secret` holds random carries between the digits of the sums. They leave each value
        unchanged, but keep the summed digits from revealing how a sum is divided among the organisations.
        """
        shared_state, own = totals[: self.length], totals[self.length :]
        hidden = None if secret is None else secret.reshape(len(own), -1)
        return np.concatenate([encoding.digits(shared_state, _DIGITS), encoding.digits(own, self.width, hidden)])

    def unpack_model(self, model: Model) -> tuple[Float64, encoding.Integers]:
        """Split a committed model into the analysis's progress vector and its round's sums over all organisations.

        Raises:
            StudyError: The organisations' updates held different copies of the progress vector (FL-MODEL-STATE).
        """
        border = _DIGITS * self.length
        added = np.rint(model[:border].astype(np.float64) * self.organisations).astype(np.int64)
        digits, rest = np.divmod(added, self.organisations)
        if rest.any() or digits.min(initial=0) < 0 or digits.max(initial=0) > 255:
            raise state_mismatch_error()
        shared_state: Float64 = digits.astype(np.uint8).view(np.float64)
        return shared_state, encoding.totals(model[border:], self.organisations, self.width)[: self.max_totals]

    def per_organisation(self, combined: encoding.Integers) -> encoding.Integers:
        """Recover values that all organisations sent identically, by dividing their sum by the number of organisations.

        Raises:
            StudyError: A sum is not divisible, so the organisations sent different values (FL-MODEL-STATE).
        """
        if any(total % self.organisations for total in combined.tolist()):
            raise state_mismatch_error()
        return np.asarray(combined // self.organisations)

    def follows(self, before: Model | None, model: Model) -> bool:
        """Return whether the analysis's state in `model` equals the state recomputed from the previous model, `before`.

        The state is the vector that carries progress between rounds. The result is also False if the organisations'
        updates held different copies of it.
        """
        try:
            return self.unpack_model(model)[0].tobytes() == self.expected_state(before).tobytes()
        except StudyError:
            return False


class Reader:
    """A cursor over a flat vector: each call of `take` returns the next numbers."""

    def __init__(self, numbers: npt.NDArray[Any]) -> None:
        self._numbers = numbers
        self._place = 0

    def take(self, count: int) -> npt.NDArray[Any]:
        """Return the next `count` numbers of the vector, and advance past them."""
        numbers = self._numbers[self._place : self._place + count]
        self._place += count
        return numbers


def state_mismatch_error() -> StudyError:
    """Return the error for a round in which the organisations sent different values of the shared state."""
    return StudyError(
        "the organisations did not write the same numbers into the model",
        code="FL-MODEL-STATE",
        remedy="`fabric-fl audit TASK` names the round. One of them runs a changed program, or its data changed.",
    )
