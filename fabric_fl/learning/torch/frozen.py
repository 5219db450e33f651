"""Check that a user's `fit` leaves a PyTorch module's frozen tensors as they are, without keeping a copy of them."""

from __future__ import annotations

import zlib
from collections.abc import Callable
from typing import Any

from fabric_fl.learning.own_code.roles import Part, is_running_statistic
from fabric_fl.learning.torch.runtime import torch

_MOVED_BY_FORWARD = ("running_mean", "running_var", "weight_u", "weight_v", "._u", "._v")
"""The small buffers of batch and spectral normalisation, which change in training mode even if the layer is frozen."""
_NEGLIGIBLE_FOR_STATISTICS, _NEGLIGIBLE_FOR_VECTORS = 1e-3, 0.1
"""Relative changes that do not matter. A spectral norm moves only with the square of its vectors' change."""


def watch_tensor(net: Any, before: Part, on_moved: Callable[[str], None]) -> Callable[[Part], bool]:
    """Return a function that takes one of a module's frozen tensors after `fit`, and says whether it has changed.

    That function undoes the rounding when `fit` casts the module to another type. This needs no copy, because casting
    or moving gives a tensor new memory, and this function keeps the old memory until `fit` has ended.

    It also undoes what a frozen layer does to itself in a forward pass. If that has moved the statistics of a
    normalisation, it passes the tensor's name to `on_moved`.
    """
    is_moved_by_forward = before.name.endswith(_MOVED_BY_FORWARD) or _has_max_norm(net, before.name)
    original = before.value.detach().clone() if is_moved_by_forward else before.value.detach()
    known = _checksum(original)  # Without a clone, only this reveals a change in place.

    def has_changed(after: Part) -> bool:
        now = after.value.detach()
        if now.shape != original.shape or _checksum(original) != known:
            return True
        if (now.data_ptr(), now.device, now.dtype) == (original.data_ptr(), original.device, original.dtype):
            return False
        if not (is_moved_by_forward or is_cast_of(now, original)):
            return True
        if before.name.endswith(_MOVED_BY_FORWARD) and _has_moved(before.name, now, original):
            on_moved(before.name)
        now.copy_(original)
        return False

    return has_changed


def is_cast_of(now: Any, original: Any) -> bool:
    """Return whether a tensor has another's values, perhaps after passing through a narrower floating-point type."""
    known = _checksum(now)
    narrow = (torch.float32, torch.bfloat16, torch.float16) if original.is_floating_point() else ()
    return any(_checksum(original.to(dtype).to(now.dtype)) == known for dtype in (original.dtype, *narrow))


def _has_moved(name: str, now: Any, original: Any) -> bool:
    """Return whether a normalisation's tensor has changed noticeably, and by more than a cast."""
    negligible = _NEGLIGIBLE_FOR_STATISTICS if is_running_statistic(name) else _NEGLIGIBLE_FOR_VECTORS
    distance = (now.cpu().double() - original.cpu().double()).norm()
    return not distance <= negligible * original.cpu().double().norm() and not is_cast_of(now, original)


def _has_max_norm(net: Any, name: str) -> bool:
    """Return whether a tensor belongs to an embedding with `max_norm`, whose forward pass rescales rows in place."""
    try:
        return getattr(net.get_submodule(name.rpartition(".")[0]), "max_norm", None) is not None
    except AttributeError:  # A module may give its tensors other names than their attributes.
        return False


def _checksum(tensor: Any) -> int:
    return zlib.crc32(tensor.cpu().contiguous().reshape(-1).view(torch.uint8).numpy())
