"""Reject the modules and optimizers that would break the guarantee of DP-SGD in a user's PyTorch loop.

The loop calls `job.private`, which clips each record's gradient with Opacus and adds noise. That protects a record only
if it affects no other record's gradient, and if no gradient reaches the weights without noise.
"""

from __future__ import annotations

from typing import Any
from weakref import WeakKeyDictionary

from fabric_fl.learning.errors import ModelError, TrainerError
from fabric_fl.learning.nested_arrays.convert import as_array, leaves
from fabric_fl.learning.own_code.accounting import checksum
from fabric_fl.learning.torch.model import unwrapped
from fabric_fl.learning.torch.runtime import require_package, torch

_PRIVATE_STATES: WeakKeyDictionary[Any, list[int]] = WeakKeyDictionary()
"""Checksums of each optimizer's state as `job.private` has last left it."""


def layer_obstacle(net: Any) -> str:
    """Return why a layer of a module would mix the records of a batch, even when it is frozen; "" if none would."""
    for name, layer in batch_normalisations(net):
        if layer.running_mean is None:  # Without running statistics, it uses the batch's even in evaluation mode.
            return f"the layer {name} normalises by the batch, which mixes its records. Replace it by GroupNorm"
    return ""


def require_opacus(net: Any) -> None:
    """Check that Opacus is installed, and can compute each record's gradient in this module.

    Raises:
        LearningUnavailableError: Opacus is not installed.
        ModelError: Opacus does not support a layer, or a trained weight has fewer than 32 bits.
    """
    require_package("opacus", "Opacus, which `job.private` needs,")
    from opacus import GradSampleModule
    from opacus.validators import ModuleValidator

    for name, layer in unwrapped(net).named_modules():
        trained = [weight for weight in layer.parameters(recurse=False) if weight.requires_grad]
        validate = ModuleValidator.VALIDATORS.get(type(layer))
        if trained and validate is not None and validate(layer):
            raise ModelError(
                f"Opacus cannot compute each record's gradient in the layer {name}, a {type(layer).__name__}",
                code="FL-PRIVACY-TRAINER",
                remedy="All organisations and the creator use the module that `opacus.validators.ModuleValidator.fix` "
                "returns.",
            )
        if trained and type(layer) not in GradSampleModule.GRAD_SAMPLERS and (buffers := dict(layer.named_buffers())):
            raise ModelError(
                f"Opacus cannot compute each record's gradient in {layer_name(name, layer)}, which has both weights "
                f"and the buffer {next(iter(buffers))}",
                code="FL-PRIVACY-TRAINER",
                remedy="Freeze the weights that it holds itself, or move them into a layer without buffers.",
            )
        if any(weight.element_size() < 4 for weight in trained):
            raise ModelError(
                f"the layer {name} has fewer than 32 bits, in which gradients cannot be clipped exactly",
                code="FL-PRIVACY-TRAINER",
                remedy="Keep every layer from the first trained one on in float32.",
            )


def layer_name(name: str, layer: Any) -> str:
    """Return a phrase for a layer with this name in its module, such as "the layer head (Linear)"."""
    return f"{f'the layer {name}' if name else 'the module'} ({type(layer).__name__})"


def batch_normalisations(net: Any) -> list[tuple[str, Any]]:
    """Return the module's layers of BatchNorm, with their names."""
    kind = torch.nn.modules.batchnorm._BatchNorm
    return [(name, layer) for name, layer in net.named_modules() if isinstance(layer, kind)]


def require_private_state(optimizer: Any) -> None:
    """Raise TrainerError if an optimizer's state, such as its momentum, may hold gradients without noise."""
    is_new = all("step" in state and not state["step"] for state in optimizer.state.values() if state)
    if not is_new and _PRIVATE_STATES.get(optimizer) != _checksums_of_state(optimizer):
        raise TrainerError(
            "the optimizer has taken steps without `job.private`, and its state would pass on their gradients",
            remedy="Give `job.private` a new optimizer. Nothing was sent.",
        )


def note_private_state(optimizer: Any) -> None:
    """Note that only noisy gradients have led to an optimizer's present state, so a later round may use it."""
    _PRIVATE_STATES[optimizer] = _checksums_of_state(optimizer)


def layer_error(layer: str, error: Exception) -> TrainerError:
    """Return the error for a layer, named by `layer_name`, in which Opacus has raised `error`."""
    return TrainerError(
        f"Opacus cannot compute each record's gradient in {layer}: {str(error).partition(chr(10))[0][:200]}",
        remedy="Call the layer with one tensor, without a keyword, and with a row for each record. Replace `nn.RNN` by "
        "`opacus.layers.DPRNN`, and `nn.EmbeddingBag` by `nn.Embedding` and a mean. If your own layer holds an "
        "`nn.Parameter`, move that into a small layer that returns one tensor and draws no random numbers. Or freeze "
        "the layer. Nothing was sent.",
    )


def loop_error(message: str) -> TrainerError:
    """Return the error for a loop that does not take the steps of `job.private` as they are meant."""
    return TrainerError(
        message,
        remedy="Write `optimizer, batches = job.private(net, optimizer, job.data)` once in `fit`. For each of these "
        "batches, call `backward` once and then `optimizer.step()`, and change no weight in any other way. Nothing was "
        "sent.",
    )


def _checksums_of_state(optimizer: Any) -> list[int]:
    return [checksum(as_array(value)) for _, value in leaves(optimizer.state_dict()["state"])]
