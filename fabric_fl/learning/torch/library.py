"""PyTorch as a `ModelLibrary`."""

from __future__ import annotations

from collections.abc import Mapping
from copy import deepcopy
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.framework_names import optimizer_fields
from fabric_fl.learning.library import DescribedLibrary
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.own_code.containers import Containers
from fabric_fl.learning.own_code.torch_weights import TorchWeights
from fabric_fl.learning.torch.model import describe_torch_model, trained_patterns
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.learning.torch.sampling import is_plain, loader_like, sampled_examples
from fabric_fl.learning.torch.step_check import require_same_training


class PyTorch(DescribedLibrary):
    """PyTorch's modules, data sets and loaders."""

    required = {"input": "a PyTorch module needs the shape of one example; add for example input=(3, 32, 32)"}  # noqa: RUF012
    is_model_kept = True  # A task cannot hold a module's code, so the creator's process keeps the module.

    def __init__(self, containers: Containers) -> None:
        self._containers = containers

    def is_model(self, thing: Any) -> bool:
        return hasattr(thing, "state_dict")

    def weights(self, model: Any) -> TorchWeights:
        return TorchWeights(model, self._containers)

    def is_data(self, thing: Any) -> bool:
        return _is_loader(thing) or (isinstance(thing, torch.utils.data.Dataset) and not hasattr(thing, "shape"))

    def count(self, data: Any) -> int | None:
        if not _is_loader(data):
            return super().count(data)
        if _is_stream(data.dataset):
            return self._containers.count(data.dataset)
        return len(sampled_examples(data).dataset)

    def can_split(self, data: Any) -> bool:
        return not _is_loader(data) or is_plain(data)

    def select(self, data: Any, rows: Array, is_held_out: bool) -> Any:
        if _is_loader(data):
            selected = self._containers.select(data.dataset, len(data.dataset), rows)
            return loader_like(data, selected, trains=not is_held_out)
        return None if _is_stream(data) else torch.utils.data.Subset(data, rows.tolist())

    def describe(self, model: Any, loss: str, fields: dict[str, Any]) -> ModelDescription:
        given = fields.pop("input")  # one example's shape; for integer inputs {"shape": …, "below": their upper limit}
        shape, below = (given["shape"], given.get("below")) if isinstance(given, Mapping) else (given, None)
        trained = () if "lora" in fields else trained_patterns(model)
        return describe_torch_model(
            deepcopy(model),  # Describing freezes layers and adds adapters.
            loss,
            tuple(np.atleast_1d(shape).tolist()),
            below=below,
            trained=tuple(np.atleast_1d(fields.pop("trained", trained)).tolist()),
            lora=fields.pop("lora", None),
            classes=tuple(fields.pop("classes", ())),
        )

    def require_same_training(
        self, model: Any, loss: Any, optimizer: Any, described: ModelDescription, spec: Mapping[str, Any]
    ) -> None:
        settings = {} if optimizer is None else optimizer_fields(optimizer)
        require_same_training(model, loss, optimizer, described, settings)


def _is_loader(data: Any) -> bool:
    return hasattr(data, "batch_sampler")


def _is_stream(dataset: Any) -> bool:
    return isinstance(dataset, torch.utils.data.IterableDataset)
