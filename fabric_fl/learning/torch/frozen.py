"""Keep a PyTorch module's frozen tensors as they are during a user's `fit`, and check that without a copy of them."""

from __future__ import annotations

import secrets
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import wraps
from typing import Any

from fabric_fl.learning.own_code.roles import Part, is_running_statistic
from fabric_fl.learning.torch.runtime import torch

_MOVED_BY_FORWARD = ("running_mean", "running_var", "weight_u", "weight_v", "._u", "._v")
"""The small buffers of batch and spectral normalisation, which change in training mode even if the layer is frozen."""
_NEGLIGIBLE_FOR_STATISTICS, _NEGLIGIBLE_FOR_VECTORS = 1e-3, 0.1
"""Relative changes that do not matter. A spectral norm moves only with the square of its vectors' change."""


_MARK = "_fabric_fl_frozen_in"
"""The attribute that marks a frozen normalisation during one `fit`. It passes to the copies that `fit` makes."""
_running_fits: set[str] = set()
_restore_train = ExitStack()


@contextmanager
def frozen_in_evaluation(net: Any, frozen: Iterable[str]) -> Iterator[None]:
    """Keep the normalisations with these frozen tensors in evaluation mode in a block, whatever calls `train()`.

    In training mode, the other layers would learn with statistics that the global model does not have.
    """
    owners = {name.rpartition(".")[0] for name in frozen if name.endswith(_MOVED_BY_FORWARD)}
    layers = [layer for name, layer in net.named_modules() if name in owners]
    if not layers:
        yield
        return
    if not _running_fits:  # The bodies of two loops over `rounds` can overlap.
        _replace_train()
    _running_fits.add(fit := secrets.token_hex(8))
    for layer in layers:
        vars(layer)[_MARK] = fit
        layer.training = False
    try:
        yield
    finally:
        for layer in layers:
            vars(layer).pop(_MARK, None)
        _running_fits.remove(fit)
        if not _running_fits:
            _restore_train.close()


def _replace_train() -> None:
    """Let `train()` of all modules spare the marked layers. A hook would stay in the copies and files of the user."""
    original = torch.nn.Module.train

    @wraps(original)
    def train(self: Any, mode: bool = True) -> Any:
        original(self, mode)
        if vars(self).get(_MARK) in _running_fits:
            self.training = False
        return self

    _restore_train.callback(setattr, torch.nn.Module, "train", original)
    setattr(torch.nn.Module, "train", train)  # noqa: B010 - Type checkers reject the assignment.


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
