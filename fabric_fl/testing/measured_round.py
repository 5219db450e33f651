"""A round of `job.private` that can be repeated with other records, and keeps a fingerprint of each record's gradient.

Differential privacy compares two runs whose earlier steps had the same results. So the optimizer of this round gets
gradients that no record affects, and the random numbers of the loop are repeated.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Any

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.seeding import seeded
from fabric_fl.learning.torch.private_round import PrivateRound
from fabric_fl.learning.torch.runtime import function_mode, torch

_PROJECTIONS = 8  # the length of a fingerprint
_STEP = 0.01  # the standard deviation of the gradients that the optimizer gets
_NOISE = {"rand", "rand_like", "randn", "randn_like", "bernoulli", "bernoulli_", "normal", "normal_", "uniform_"}


class MeasuredRound(PrivateRound):
    """A round with one step for each given sample, in which the module learns nothing.

    Args:
        arguments: Those of `PrivateRound`.
        samples: The indices of each step's records.
        seed: Decides the random numbers that the loop draws for a batch.
        fingerprints: Gets a float64[records, 8] for each step: random projections of the records' gradients before
            clipping. The gradients themselves would need too much memory.
    """

    def __init__(self, *arguments: Any, samples: Sequence[Array], seed: int, fingerprints: list[Array]) -> None:
        super().__init__(*arguments)
        self._given, self._seed, self._fingerprints, self._steps = samples, seed, fingerprints, len(samples)
        self._generator = torch.Generator().manual_seed(0)

    def _batches_per_step(self) -> int:
        return 1

    def _sample(self, step: int) -> Array:
        self._resources.enter_context(seeded(self._seed * self._steps + step))
        return self._given[step]

    def _example(self, data: Any, row: int) -> Any:
        with seeded(row):  # A data set's augmentation of one record must not depend on the records before it.
            return data[row]

    def _add_noise(self) -> None:
        """Keep the fingerprints of the records' gradients, and give the optimizer only noise."""
        self._sums, projections = [], []
        for weight in self._optimizer.params:
            direction = torch.randn(weight.shape, generator=self._generator, device="cpu").to(weight)
            gradients = weight.grad_sample.reshape(len(weight.grad_sample), -1).tensor_split(_PROJECTIONS, dim=1)
            parts = zip(gradients, direction.flatten().tensor_split(_PROJECTIONS), strict=True)
            projections.append(torch.stack([part @ along for part, along in parts], dim=1).cpu().double())
            weight.grad = _STEP * direction
        self._fingerprints.append(torch.stack(projections).sum(0).numpy())


def same_noise_for_each_row(widths: list[int]) -> AbstractContextManager[Any]:
    """Return a context without dropout, in which PyTorch draws the same noise for each row of a batch.

    Random numbers go by position. Otherwise a record would get other ones after the loop has sorted or padded its
    batch, although that reveals nothing about the other records. The batch may be any axis but the last, whose
    length is appended to `widths` for each draw.
    """
    return function_mode(partial(_without_positions, widths))


def _without_positions(widths: list[int], function: Any, args: Any = (), kwargs: Any = None) -> Any:
    name, kwargs = getattr(function, "__name__", ""), kwargs or {}
    if "dropout" in name and "training" in kwargs:
        kwargs = kwargs | {"training": False}
    elif name == "scaled_dot_product_attention":
        args, kwargs = ((*args[:4], 0.0, *args[5:]), kwargs) if args[4:] else (args, kwargs | {"dropout_p": 0.0})
    result = function(*args, **kwargs)
    if name in _NOISE and result.ndim > 1 and result.numel():
        widths.append(result.shape[-1])
        # PyTorch's first normal numbers depend on how many it draws, but its uniform ones do not.
        uniform = torch.rand(result.shape[-1], generator=torch.Generator().manual_seed(0), device="cpu")
        with torch.no_grad():
            result.copy_(_noise(name, uniform.to(result.device), args[name.endswith("_") :], kwargs))
    return result


def _noise(name: str, uniform: Any, args: Any, kwargs: Any) -> Any:
    """Return what a function of `_NOISE` draws with these parameters, computed from uniform numbers."""

    def parameter(place: int, keyword: str, default: float) -> Any:
        return args[place] if place < len(args) else kwargs.get(keyword, default)

    if name.startswith("bernoulli"):
        return uniform < (args[-1] if args else kwargs.get("p", kwargs.get("input", 0.5)))
    if name == "uniform_":
        return parameter(0, "from", 0) * (1 - uniform) + parameter(1, "to", 1) * uniform
    normal = torch.special.ndtri(uniform.clamp(min=1e-7))
    if name.startswith("normal"):
        return parameter(0, "mean", 0) + parameter(1, "std", 1) * normal
    return normal if name.startswith("randn") else uniform
