"""Send PyTorch's large tensors to a worker as arrays are sent: without a second copy in either process.

PyTorch itself pickles a tensor by saving its whole storage into memory, even for a small slice of it.
"""

from __future__ import annotations

import sys
from typing import Any

from fabric_fl.sdk.worker_process import ALIGNMENT, CHUNK_BYTES


def reduced_tensor(item: Any) -> tuple[Any, ...] | None:
    """Return how to pickle a plain, contiguous tensor with a large storage; None for any other object."""
    torch = sys.modules.get("torch")
    if torch is None or type(item) is not torch.Tensor:
        return None
    is_special = item.requires_grad or item.is_quantized or item.is_nested or item.is_conj() or item.is_neg()
    if is_special or vars(item) or not item.is_cpu or item.layout is not torch.strided or not item.is_contiguous():
        return None
    if item.untyped_storage().nbytes() < CHUNK_BYTES or not item.numel():
        return None
    content = item.as_strided([item.numel()], [1]).view(torch.uint8).numpy()
    return _rebuilt, (content, item.shape, item.stride(), item.dtype)


def _rebuilt(content: Any, shape: Any, strides: Any, dtype: Any) -> Any:
    torch = sys.modules["torch"]  # Unpickling the type has imported it.
    flat = torch.from_numpy(content)
    if flat.data_ptr() % ALIGNMENT:  # A small slice arrives within the pickle.
        flat = flat.clone()
    return torch.empty(0, dtype=dtype, device="cpu").set_(flat.untyped_storage(), 0, shape, strides)
