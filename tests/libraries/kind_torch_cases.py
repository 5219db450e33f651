"""The kind `torch` passes `check_kind`."""

import numpy as np

from fabric_fl.learning import allowing
from fabric_fl.testing import check_kind

FACTORY = "torch.nn:Linear"


def test_torch_passes():
    x = np.random.default_rng(0).normal(size=(3, 40, 3)).astype(np.float32)
    data = {name: (own, own[:, :1]) for name, own in zip(["North", "South", "East"], x, strict=True)}
    model = {"kind": "torch", "factory": FACTORY, "args": {"in_features": 3, "out_features": 1}, "input": [3]}

    with allowing(FACTORY):
        passed = check_kind(model | {"loss": "mean_squared_error"}, data, allow=[FACTORY])

    exports = [f"export {name}" for name in ("file", "torch", "onnx", "arrays", "npz")]
    assert passed == {"torch": ["train", "module", *exports, "replay"]}
