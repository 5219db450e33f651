"""Reject the modules, optimizers and losses that would break the guarantee of DP-SGD in a user's PyTorch loop.

The loop calls `job.private`, which clips each record's gradient with Opacus and adds noise. That protects a record only
if it affects no other record's gradient, and if no gradient reaches the weights without noise.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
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
        if any(weight.element_size() < 4 for weight in trained):
            raise ModelError(
                f"the layer {name} has fewer than 32 bits, in which gradients cannot be clipped exactly",
                code="FL-PRIVACY-TRAINER",
                remedy="Keep the trained weights in float32. Frozen ones may have any type.",
            )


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


@contextmanager
def rejecting_weighted_means(is_training: Callable[[], bool]) -> Iterator[None]:
    """Raise TrainerError if the block trains with a cross-entropy whose divisor depends on the batch's labels.

    With class weights or ignored labels, PyTorch divides by their total. One record then rescales the gradients of all
    the others, so clipping its own does not bound its influence.
    """
    functions = (torch.nn.functional.cross_entropy, torch.nn.functional.nll_loss)

    def check(_mode: Any, function: Any, _types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = kwargs or {}
        if function in functions and is_training() and args[0].requires_grad and _is_weighted_mean(args[1], **kwargs):
            raise TrainerError(
                "the loss is a mean with class weights or ignored labels, in which one record rescales all others",
                remedy='Compute it with `reduction="none"`, sum it for each record, and take the plain mean of the '
                "records. Nothing was sent.",
            )
        return function(*args, **kwargs)

    # A `TorchFunctionMode` intercepts every PyTorch call. The class is made here, because PyTorch is imported lazily.
    with type("LossCheck", (torch.overrides.TorchFunctionMode,), {"__torch_function__": check})():
        yield


def _is_weighted_mean(labels: Any, *, weight: Any, ignore_index: int, reduction: str, **_: Any) -> bool:
    is_weighted = weight is not None or bool((labels == ignore_index).any())
    return reduction == "mean" and not labels.is_floating_point() and is_weighted


def _checksums_of_state(optimizer: Any) -> list[int]:
    return [checksum(as_array(value)) for _, value in leaves(optimizer.state_dict()["state"])]
