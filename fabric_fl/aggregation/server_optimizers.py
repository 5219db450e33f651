"""Server optimisers that turn the mean update into the next model: FedAvg, FedAvgM, FedAdagrad, FedAdam, FedYogi.

An optimiser (a "server step") is a frozen dataclass with two pure functions over float64 blocks, so a model of any size
can be streamed through it. Both are elementwise and use only addition, subtraction, multiplication, division and square
root, each as a separate, correctly rounded numpy call in the order that codec.md specifies. Every machine
therefore gets the same bytes.

The adaptive steps are Algorithm 2 of Reddi et al., with names as in `tff.learning.optimizers`. TFF differs in two
places: its Adam and Yogi correct the bias of the first rounds (a factor of the learning rate that depends only on the
round), which the paper's do not, and its Adagrad adds epsilon under the square root instead of to it. A task's
`bias_correction` gives FedAdam that factor: see `step_for_model`.

References:
    McMahan et al. 2017, Communication-Efficient Learning of Deep Networks from Decentralized Data (FedAvg).
    Hsu et al. 2019, Measuring the Effects of Non-Identical Data Distribution (FedAvgM).
    Reddi et al. 2021, Adaptive Federated Optimization (FedAdagrad, FedAdam, FedYogi): the update is a gradient, here
    initial minus final, where the paper has final minus initial.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Mapping
from dataclasses import dataclass, fields
from itertools import repeat
from types import MappingProxyType
from typing import Any, ClassVar, Protocol

import numpy as np
import numpy.typing as npt

from fabric_fl.aggregation.codec import state_header
from fabric_fl.aggregation.errors import AggregationError
from fabric_fl.aggregation.tensors import Layout

Float64 = npt.NDArray[np.float64]
State = Mapping[str, Float64]
"""One block of the optimiser's state, by slot. The slot `w` holds the weights."""


class ServerStep(Protocol):
    """The interface of a server optimiser.

    Attributes:
        slots: The sorted names of the arrays that it keeps between rounds, including `w`.
        has_plain_momentum: Whether it adds a share of its last step to the next without rescaling it. That hides the
            trace of a member's records in its updates, so validators do not look for idle members.
    """

    slots: ClassVar[tuple[str, ...]]
    has_plain_momentum: ClassVar[bool]

    def init(self, weights: Float64) -> State:
        """Return the server optimiser's state before the first round, given the initial weights."""

    def apply(self, state: State, d: Float64) -> State:
        """Return the state after one step along the mean update `d`. The caller must check for overflow."""

    def as_tff(self, optimizers: Any) -> Any:
        """Return the same step from the module `tff.learning.optimizers`, or None if that has none.

        A subclass does not inherit this, because its arithmetic differs. See `tff_optimizer`.
        """


@dataclass(frozen=True)
class FedAvg:
    """The FedAvg server optimiser: w <- w - learning_rate * d, for the weights w and the round's mean update d."""

    learning_rate: float
    slots: ClassVar[tuple[str, ...]] = ("w",)
    has_plain_momentum: ClassVar[bool] = False

    def init(self, weights: Float64) -> State:
        """Return the optimiser's initial state, which holds only the weights."""
        return {"w": weights}

    def apply(self, state: State, d: Float64) -> State:
        """Return the state after subtracting the mean update `d`, times the learning rate, from the weights."""
        with np.errstate(all="ignore"):
            step = d if self.learning_rate == 1.0 else self.learning_rate * d
            return {"w": state["w"] - step}

    def as_tff(self, optimizers: Any) -> Any:
        """Return TFF's SGD."""
        return optimizers.build_sgdm(self.learning_rate)


@dataclass(frozen=True)
class FedAvgM:
    """The FedAvgM server optimiser: SGD with momentum, with the round's mean update d as the gradient.

    With the weights w and the velocity m: m <- momentum * m + d; w <- w - learning_rate * m.
    """

    learning_rate: float
    momentum: float
    slots: ClassVar[tuple[str, ...]] = ("m", "w")
    has_plain_momentum: ClassVar[bool] = True

    def init(self, weights: Float64) -> State:
        """Return the optimiser's initial state: the weights and zero momentum."""
        return {"m": np.zeros_like(weights), "w": weights}

    def apply(self, state: State, d: Float64) -> State:
        """Return the weights and momentum after one step of SGD with momentum along the mean update `d`."""
        with np.errstate(all="ignore"):
            m = self.momentum * state["m"]
            m += d
            return {"m": m, "w": state["w"] - self.learning_rate * m}

    def as_tff(self, optimizers: Any) -> Any:
        """Return TFF's SGD with momentum."""
        return optimizers.build_sgdm(self.learning_rate, self.momentum)


@dataclass(frozen=True)
class FedAdagrad:
    """The FedAdagrad server optimiser: Adagrad with the round's mean update d as the gradient.

    With the weights w and the sum of squares v: v <- v + d^2; w <- w - learning_rate * d / (sqrt(v) + epsilon).

    As in the experiments of "Adaptive Federated Optimization" (Reddi et al.), there is no momentum. `epsilon` is the
    paper's tau.
    """

    learning_rate: float
    epsilon: float
    initial_preconditioner_value: float
    slots: ClassVar[tuple[str, ...]] = ("v", "w")
    has_plain_momentum: ClassVar[bool] = False

    def init(self, weights: Float64) -> State:
        """Return the optimiser's initial state: the weights and the starting value of the sum of squared updates."""
        return {"v": np.full_like(weights, self.initial_preconditioner_value), "w": weights}

    def apply(self, state: State, d: Float64) -> State:
        """Return the optimiser's state after one Adagrad step along the mean update `d`."""
        with np.errstate(all="ignore"):
            v = state["v"] + d * d
            return {"v": v, "w": _adaptive_step(state["w"], d, v, self.learning_rate, self.epsilon)}

    def as_tff(self, optimizers: Any) -> Any:
        """Return TFF's Adagrad without an epsilon, which TFF would put under the square root."""
        return optimizers.build_adagrad(self.learning_rate, self.initial_preconditioner_value, epsilon=0.0)


@dataclass(frozen=True)
class FedAdam:
    """The FedAdam server optimiser: Adam without bias correction, with the round's mean update d as the gradient.

    With the weights w, the first moment m and the second moment v:

        m <- beta_1 * m + (1 - beta_1) * d
        v <- beta_2 * v + (1 - beta_2) * d^2
        w <- w - learning_rate * m / (sqrt(v) + epsilon)
    """

    learning_rate: float
    beta_1: float
    beta_2: float
    epsilon: float
    initial_preconditioner_value: float
    slots: ClassVar[tuple[str, ...]] = ("m", "v", "w")
    has_plain_momentum: ClassVar[bool] = False

    def init(self, weights: Float64) -> State:
        """Return the optimiser's initial state: the weights, a zero first moment and the initial second moment."""
        v = np.full_like(weights, self.initial_preconditioner_value)
        return {"m": np.zeros_like(weights), "v": v, "w": weights}

    def apply(self, state: State, d: Float64) -> State:
        """Return the optimiser's state after one Adam step along the mean update `d`, without bias correction."""
        with np.errstate(all="ignore"):
            m = _exponential_moving_average(self.beta_1, state["m"], d)
            v = _exponential_moving_average(self.beta_2, state["v"], d * d)
            return {"m": m, "v": v, "w": _adaptive_step(state["w"], m, v, self.learning_rate, self.epsilon)}

    def as_tff(self, optimizers: Any) -> Any:
        """Return TFF's Adam."""
        return optimizers.build_adam(self.learning_rate, self.beta_1, self.beta_2, self.epsilon)


@dataclass(frozen=True)
class FedYogi(FedAdam):
    """The FedYogi server optimiser: like `FedAdam`, except for how the second moment v changes.

    With the round's mean update d, v <- v - (1 - beta_2) * d^2 * sign(v - d^2). The size of the change thus depends
    only on d^2.
    """

    has_plain_momentum: ClassVar[bool] = False

    def apply(self, state: State, d: Float64) -> State:
        """Return the optimiser's state after one Yogi step along the mean update `d`, without bias correction."""
        with np.errstate(all="ignore"):
            m = _exponential_moving_average(self.beta_1, state["m"], d)
            square = d * d
            sign = np.sign(state["v"] - square)
            square *= 1.0 - self.beta_2
            square *= sign  # exact: 1, 0 or -1
            v = state["v"] - square
            return {"m": m, "v": v, "w": _adaptive_step(state["w"], m, v, self.learning_rate, self.epsilon)}

    def as_tff(self, optimizers: Any) -> Any:
        """Return TFF's Yogi."""
        start = self.initial_preconditioner_value
        return optimizers.build_yogi(self.learning_rate, self.beta_1, self.beta_2, self.epsilon, start)


def _exponential_moving_average(beta: float, before: Float64, now: Float64) -> Float64:
    average = beta * before
    average += (1.0 - beta) * now
    return average


def _adaptive_step(w: Float64, direction: Float64, v: Float64, learning_rate: float, epsilon: float) -> Float64:
    """Return the new weights, w - learning_rate * direction / (sqrt(v) + epsilon)."""
    divisor = np.sqrt(v)
    divisor += epsilon
    step = learning_rate * direction
    step /= divisor
    return np.subtract(w, step, out=step)


STEPS: Mapping[str, type[Any]] = MappingProxyType(
    {"fedavg": FedAvg, "fedavgm": FedAvgM, "fedadagrad": FedAdagrad, "fedadam": FedAdam, "fedyogi": FedYogi}
)


class ModelStep:
    """A task's server step for the blocks of its model, except that running statistics are only averaged.

    A server optimiser could make BatchNorm's running variance negative. So for such tensors, the mean update is simply
    subtracted from the weights, and the optimiser's other arrays keep their initial values.

    Args:
        spec: The result of `step_for_model`. Positions in its `statistics` that the model does not have are ignored.
        layout: Names and shapes of the model's tensors.
    """

    def __init__(self, spec: Mapping[str, Any], layout: Layout) -> None:
        self._step = server_step(spec)
        places = sorted(place for place in spec.get("statistics", ()) if place < len(layout.shapes))
        offsets = layout.offsets
        self._starts, self._stops = [offsets[place] for place in places], [offsets[place + 1] for place in places]

    def apply(self, start: int, state: State, d: Float64) -> State:
        """Return the next state of the block that begins at element `start` of the model, given its mean update `d`."""
        after = self._step.apply(state, d)
        for index in range(bisect_right(self._stops, start), bisect_left(self._starts, start + len(d))):
            part = slice(max(self._starts[index] - start, 0), self._stops[index] - start)
            for slot, values in after.items():
                values[part] = state[slot][part] - d[part] if slot == "w" else state[slot][part]
        return after


def step_for_model(server: Mapping[str, Any], j: int) -> dict[str, Any]:
    """Return a task's `server` for the round of model `j`, with any `bias_correction` applied to its learning rate.

    The powers are repeated products, because `pow` is not correctly rounded on every machine.

    References:
        Kingma and Ba 2015, Adam: A Method for Stochastic Optimization, the end of section 2.
    """
    spec = dict(server)
    if (first := spec.pop("bias_correction", None)) is not None:
        power_1, power_2 = (math.prod(repeat(decimal(spec[name]), first + j - 1)) for name in ("beta_1", "beta_2"))
        spec["learning_rate"] = repr(decimal(spec["learning_rate"]) * math.sqrt(1.0 - power_2) / (1.0 - power_1))
    return spec


def server_step(spec: Mapping[str, Any]) -> ServerStep:
    """Build a server optimiser from a task's specification, e.g. `{"step": "fedavg", "learning_rate": "1"}`.

    It ignores `statistics`, which `ModelStep` applies, and `bias_correction`, which `step_for_model` applies.

    Raises:
        AggregationError: The optimiser is unknown, or its parameters are invalid.
    """
    spec = {name: value for name, value in spec.items() if name not in ("statistics", "bias_correction")}
    kind = STEPS.get(spec.get("step", ""))
    if kind is None or set(spec) != {"step", *(field.name for field in fields(kind))}:
        raise AggregationError(
            f"the server step {dict(spec)} is unknown to this version",
            code="FL-AGGREGATE-STEP",
            remedy="Install the version of fabric-fl that the task was made with.",
        )
    step: ServerStep = kind(**{name: decimal(text) for name, text in spec.items() if name != "step"})
    return step


def tff_optimizer(step: ServerStep, optimizers: Any) -> Any:
    """Return a step's counterpart in `tff.learning.optimizers`; None unless the step's own class names one."""
    return step.as_tff(optimizers) if "as_tff" in vars(type(step)) else None


def state_size(layout: Layout, spec: Mapping[str, Any]) -> int:
    """Return the size in bytes of a server state blob for this layout and server optimiser."""
    return state_header(layout, server_step(spec).slots).file_size


def decimal(text: str) -> float:
    """Return the float64 nearest to a decimal number.

    Raises:
        AggregationError: The text is not a finite number.
    """
    try:
        value = float(text)
    except ValueError:
        value = math.nan
    if not math.isfinite(value):
        raise AggregationError(f"{text[:40]!r} is not a finite number", code="FL-AGGREGATE-STEP")
    return value
