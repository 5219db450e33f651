"""Send PyTorch's tensors to a worker as arrays are sent: without a second copy in either process.

PyTorch itself pickles a tensor by saving its whole storage into memory, even for a small slice of it.
"""

from __future__ import annotations

import sys
from types import SimpleNamespace
from typing import Any

import numpy as np

from fabric_fl.sdk.worker_process import ALIGNMENT, CHUNK_BYTES


def tensor_reduction(item: Any) -> tuple[Any, ...] | None:
    """Return how to pickle a plain tensor as the part of its storage that it spans; None for any other object."""
    if type(item) is not getattr(sys.modules.get("torch"), "Tensor", None) or not _is_plain(item):
        return None
    width, first = item.element_size(), item.storage_offset()
    last = first + sum((length - 1) * stride for length, stride in zip(item.shape, item.stride(), strict=True))
    # The content begins at a multiple of `ALIGNMENT`, so a slice keeps its alignment.
    offset = first % (ALIGNMENT // width)
    content = _bytes_of(item.untyped_storage())[(first - offset) * width : (last + 1) * width]
    return _rebuild_tensor, (content, item.dtype, offset, item.shape, item.stride())


def _is_plain(tensor: Any) -> bool:
    is_special = tensor.requires_grad or tensor.is_quantized or tensor.is_nested or tensor.is_conj() or tensor.is_neg()
    is_in_memory = tensor.is_cpu and tensor.layout is sys.modules["torch"].strided and tensor.numel() > 0
    return is_in_memory and not is_special and not vars(tensor)


def _bytes_of(storage: Any) -> Any:
    """Return an array that shares a storage's memory.

    `Tensor.numpy` would do that, too, but PyTorch would then refuse to resize the user's tensor.
    """
    interface = {"version": 3, "typestr": "|u1", "shape": (storage.nbytes(),), "data": (storage.data_ptr(), False)}
    return np.asarray(SimpleNamespace(__array_interface__=interface, storage=storage))


def _rebuild_tensor(content: Any, dtype: Any, offset: int, shape: Any, strides: Any) -> Any:
    torch = sys.modules["torch"]  # Unpickling `dtype` has imported it.
    flat = torch.from_numpy(content)
    if content.nbytes < CHUNK_BYTES:  # Only larger arrays are received into aligned buffers.
        flat = flat.clone()
    return torch.empty(0, dtype=dtype, device="cpu").set_(flat.untyped_storage(), offset, shape, strides)
