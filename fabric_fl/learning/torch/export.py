"""Export a committed PyTorch model for use without fabric-fl: its full state dict as safetensors, or ONNX."""

from __future__ import annotations

import logging
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from fabric_fl.aggregation import ModelBlob, StateBlob
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.torch.model import module_of, outputs_of
from fabric_fl.learning.torch.module_spec import Recipe
from fabric_fl.learning.torch.runtime import require_package, torch
from fl_chaincode.records import Task


def save_state(place: Path, task: Task, _number: int, model: ModelBlob, _state: StateBlob | None) -> Path:
    """Write the full state dict of a task's committed PyTorch model as a safetensors file, and return its path.

    LoRA adapters are merged first, so the file loads into the module that the task's factory function builds.

    Raises:
        ModelError: The factory is not allowed, or builds a different module from the creator's.
        LearningUnavailableError: A package is not installed.
    """
    require_package("safetensors", "safetensors")
    from safetensors.torch import save_file

    state = module_of(task.model.architecture, model).state_dict()
    # copies, because the format refuses tensors that share their memory, as the first and last layer of some models do
    save_file({name: part.clone().contiguous() for name, part in state.items()}, place)
    return place


def save_onnx(place: Path, task: Task, _number: int, model: ModelBlob, _state: StateBlob | None) -> Path:
    """Write a task's committed PyTorch model as an ONNX file that accepts any batch size, and return its path.

    Raises:
        ModelError: The function that builds the module is not allowed, or builds a different module from the creator's;
            or a layer has no counterpart in ONNX.
        LearningUnavailableError: A package is not installed.
    """
    require_package("onnxscript", "ONNX", "onnx", "onnxscript")
    architecture = task.model.architecture
    net, probe = _returning_logits(module_of(architecture, model)), Recipe.from_text(architecture).probe
    try:
        with _quiet():
            torch.onnx.export(
                net,
                (torch.from_numpy(probe.inputs()),),
                place,
                input_names=["examples"],
                output_names=["outputs"],
                verbose=False,
                **_dynamic_batch_options(torch),
            )
    except (torch.onnx.OnnxExporterError, RuntimeError, TypeError) as error:
        raise ModelError(
            f"PyTorch cannot write this module as ONNX: {str(error).splitlines()[0]}",
            code="FL-MODEL-OPTION",
            remedy="Take its state: `fabric-fl models export TASK --as torch --out FILE`.",
        ) from error
    return place


def _returning_logits(net: Any) -> Any:
    """Wrap a module so that it returns only the logits tensor, whatever object it returns itself."""

    class Answering(torch.nn.Module):  # type: ignore[misc, unused-ignore]  # Without PyTorch, the base is Any.
        def __init__(self) -> None:
            super().__init__()
            self.net = net

        def forward(self, examples: Any) -> Any:
            return outputs_of(self.net(examples))

    return Answering().eval()


def _dynamic_batch_options(torch: Any) -> dict[str, Any]:
    """Return the exporter's options for a dynamic batch size. PyTorch 2.6's newer exporter lacks BatchNorm."""
    if [int(part) for part in torch.__version__.split(".")[:2]] < [2, 7]:
        return {"dynamo": False, "dynamic_axes": {name: {0: "number"} for name in ("examples", "outputs")}}
    return {"dynamo": True, "dynamic_shapes": ({0: torch.export.Dim.DYNAMIC},), "external_data": False}


@contextmanager
def _quiet() -> Iterator[None]:
    """Suppress the ONNX exporter's warnings and log messages below ERROR until the `with` block ends."""
    loggers = [logging.getLogger(name) for name in ("torch.onnx", "onnxscript", "onnx_ir")]
    levels = [logger.level for logger in loggers]
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        for logger in loggers:
            logger.setLevel(logging.ERROR)
        try:
            yield
        finally:
            for logger, level in zip(loggers, levels, strict=True):
                logger.setLevel(level)
