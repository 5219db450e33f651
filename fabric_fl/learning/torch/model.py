"""Describe a PyTorch module for a task, rebuild it from that description, and select the tensors that are shared.

The trained parameters are sent, then `running_mean` and `running_var` of each trained normalisation layer. All other
tensors stay local, and each organisation checks that they equal the creator's.
"""

from __future__ import annotations

import copy
import hashlib
import inspect
import logging
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import zip_longest
from math import prod
from typing import Any

import numpy as np

from fabric_fl.aggregation import BlobError, Layout, ModelBlob, Tensors
from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.fingerprint import Probe, fixed_numbers
from fabric_fl.learning.metrics import warn_of_logits
from fabric_fl.learning.models.defaults import MAX_UNITS
from fabric_fl.learning.models.description import ModelDescription, ModelRequest
from fabric_fl.learning.quiet import quiet_libraries
from fabric_fl.learning.seeding import restoring_generators
from fabric_fl.learning.torch import KIND
from fabric_fl.learning.torch.losses import LOSSES
from fabric_fl.learning.torch.modes import in_evaluation
from fabric_fl.learning.torch.module_spec import FACTORY, OWN, Recipe, require_same_module, versions_of
from fabric_fl.learning.torch.runtime import adapters, torch
from fabric_fl.learning.trainer import TrainingTask
from fabric_fl.notices import warn
from fl_chaincode.records import Task
from hlf.osutil.strictyaml import Field

logger = logging.getLogger(__name__)

_STATISTICS = ("running_mean", "running_var")


class TaskModule:
    """A PyTorch module prepared for a task: with any LoRA adapters, and only the task's chosen parameters trainable.

    Args:
        net: The module. It gets the recipe's LoRA adapters if it has none, and parameters that are not trained are
            frozen.
        recipe: The task's description of the module.

    Attributes:
        net: The module, without what `torch.compile` or `DataParallel` have wrapped around it.
        called: The module as it was given, which runs the forward pass. Its parameters are those of `net`.

    Raises:
        ModelError: A pattern in `recipe.trained` matches no parameter, or the adapters do not fit.
    """

    def __init__(self, net: Any, recipe: Recipe) -> None:
        require_module(net)
        self.called, net = net, unwrapped(net)
        self.net = net
        self._takes_words = recipe.probe.high is not None  # The inputs are integers, such as token indices.
        self._precision = _precision(net)
        names = [name for name, _ in net.named_parameters()]
        if recipe.lora is not None and not any("lora_" in name for name in names):
            config = adapters().LoraConfig(**recipe.lora)
            try:
                adapters().inject_adapter_in_model(config, net)
            except ValueError as error:
                raise ModelError(
                    f"no adapters fit into the module: {error}",
                    code="FL-MODEL-OPTION",
                    remedy="The task's creator must name layers that the module has: `lora.target_modules`.",
                ) from error
        self._trained = set(_trained_names(net, recipe))
        for name, parameter in net.named_parameters():
            parameter.requires_grad_(name in self._trained)
        # layers whose own parameters are trained; the statistics of other normalisations are frozen with them
        self._learning = {
            prefix
            for prefix, layer in net.named_modules()
            if any(
                _join_dotted_name(prefix, name) in self._trained for name, _ in layer.named_parameters(recurse=False)
            )
            or (
                not any(True for _ in layer.parameters())
                and any(
                    _matches_trained_patterns(_join_dotted_name(prefix, name), recipe)
                    for name in _running_statistic_names(layer)
                )
            )
        }
        self._kept = {name: buffer.detach().clone() for name, buffer in net.named_buffers()}

    def parts(self) -> list[tuple[str, Any]]:
        """Return (name, tensor) for each tensor sent in updates: trained parameters, then running statistics."""
        parameters = [(name, part) for name, part in self.net.named_parameters() if name in self._trained]
        return parameters + [
            (_join_dotted_name(prefix, name), getattr(layer, name))
            for prefix, layer in self.net.named_modules()
            if prefix in self._learning
            for name in _running_statistic_names(layer)
        ]

    @property
    def layout(self) -> Layout:
        """The names and shapes of the module's tensors that updates contain."""
        return Tensors.in_order(
            [(name, np.broadcast_to(np.float32(0), tuple(part.shape))) for name, part in self.parts()]
        ).layout

    @property
    def has_statistics(self) -> bool:
        """Whether updates contain running statistics of normalisation layers, such as BatchNorm."""
        return any(name.endswith(_STATISTICS) for name, _ in self.parts())

    def weights(self) -> list[Array]:
        """Return float32 numpy copies of the module's trained parameters and running statistics."""
        return [part.detach().to("cpu", torch.float32, copy=True).numpy() for _, part in self.parts()]

    def load(self, model: ModelBlob) -> None:
        """Copy a global model's weights into the PyTorch module.

        Buffers that training changes but updates do not contain, such as counters, are reset to their initial values.
        """
        with torch.no_grad():
            for name, buffer in self.net.named_buffers():
                if name in self._kept:
                    buffer.copy_(self._kept[name])
            for (name, part), array in zip(self.parts(), model.tensors.arrays(), strict=True):
                values = torch.from_numpy(array.copy())  # Rounding in aggregation can make a variance negative.
                part.copy_(values.clamp_(min=0) if name.endswith("running_var") else values)

    def outputs(self, features: Any) -> Any:
        """Return the module's outputs for a batch's features."""
        if isinstance(features, Mapping) and _accepts(self.net, **features):  # as a tokenizer gives them
            return outputs_of(self.called(**features))
        if isinstance(features, list | tuple) and len(features) > 1 and _accepts(self.net, *features):
            return outputs_of(self.called(*features))
        return outputs_of(self.called(self.cast_features(features)))

    def cast_features(self, features: Any) -> Any:
        """Cast features to the module's floating-point type, such as integer pixels. Token indices are unchanged."""
        if self._takes_words or not isinstance(features, torch.Tensor):
            return features
        if features.is_floating_point() and self._precision == torch.float32:
            return features
        return features.to(self._precision)

    def train(self) -> None:
        """Enter training mode, except in frozen normalisation layers, which would drift between organisations."""
        self.net.train()
        for prefix, layer in self.net.named_modules():
            if _running_statistic_names(layer) and prefix not in self._learning:
                layer.eval()

    def frozen(self) -> Iterator[tuple[str, Any]]:
        """Yield (name, tensor) for the module's untrained parameters and its frozen layers' buffers, sorted by name.

        Buffers that are not in the `state_dict`, and the `num_batches_tracked` of normalisation layers, are omitted.
        """
        learning = {_join_dotted_name(prefix, "") for prefix in self._learning}
        for name, part in sorted(self.net.state_dict(keep_vars=True).items()):
            layer, _, last = name.rpartition(".")
            if isinstance(part, torch.nn.Parameter):
                if not part.requires_grad:
                    yield name, part
            elif isinstance(part, torch.Tensor) and last != "num_batches_tracked" and f"{layer}." not in learning:
                yield name, part

    def digest(self, *, with_replaced: bool = False) -> str:
        """Return the SHA-256 of the module's frozen tensors, to check that all organisations have the same ones.

        Each tensor contributes `name dtype [shape]`, a line feed and its bytes.

        Args:
            with_replaced: Also hash the original layers that the PEFT library has replaced by a trainable copy, as
                earlier releases of fabric-fl did. Such layers are never used, and those of a new output head have
                random weights.
        """
        known = hashlib.sha256()
        for name, part in self.frozen():
            if ".original_module." in name and not with_replaced:
                continue
            known.update(f"{name} {str(part.dtype).removeprefix('torch.')} {list(part.shape)}\n".encode())
            known.update(memoryview(part.detach().cpu().contiguous().reshape(-1).view(torch.uint8).numpy()))
        return known.hexdigest()

    @quiet_libraries()
    def probe_outputs(self, probe: Probe) -> Array:
        """Return the module's outputs for fixed test inputs and fixed trained weights, to compare it with others.

        The module is not changed: a copy runs on the CPU, in float32, or in float64 if the module has that type.

        Raises:
            ModelError: The module does not accept the test inputs.
        """
        net = copy.deepcopy(self.net).to("cpu", self._precision).eval()
        inputs = torch.from_numpy(probe.inputs())
        inputs = inputs.to(self._precision) if probe.high is None else inputs
        known = {**dict(net.named_parameters()), **dict(net.named_buffers())}
        with torch.no_grad():
            for place, (name, _) in enumerate(self.parts()):
                known[name].copy_(torch.from_numpy(_fixed_weight(name, tuple(known[name].shape), place + 1)))
            try:
                return np.asarray(outputs_of(net(inputs)).float().numpy())
            except NotImplementedError as error:
                raise ModelError(
                    f"the module cannot be called: {error}",
                    code="FL-MODEL-SHAPE",
                    remedy="Give it a method `forward` that returns its outputs. A LightningModule needs one, too.",
                ) from error
            except (RuntimeError, ValueError, TypeError, IndexError) as error:
                raise ModelError(
                    f"the module does not take inputs of the shape {list(probe.shape)}: {error}",
                    code="FL-MODEL-SHAPE",
                    remedy="`input` is the shape of one example, such as [3, 224, 224]; for integer inputs "
                    "{shape: [128], below: 30522}.",
                ) from error

    def require(self, recipe: Recipe, layout: Layout) -> None:
        """Check that this PyTorch module matches the task's in tensor names, shapes, frozen weights and test outputs.

        Raises:
            ModelError: One of these differs (FL-MODEL-SHAPE). The message names the first difference.
        """
        own = self.layout
        if own != layout:
            mine, theirs = (
                [
                    f"{name.partition(':')[2]} {list(shape)}"
                    for name, shape in zip(arrays.names, arrays.shapes, strict=True)
                ]
                for arrays in (own, layout)
            )
            first, other = next(pair for pair in zip_longest(mine, theirs, fillvalue="nothing") if pair[0] != pair[1])
            raise ModelError(
                f"the module is not the task's: it trains {first}, where the task has {other}",
                code="FL-MODEL-SHAPE",
                remedy="Build it as the task's creator does: `fabric-fl task show TASK --all` has its architecture.",
            )
        digest = self.digest()
        if digest != recipe.frozen:  # The task's digest may also cover the layers that PEFT has replaced.
            digest = self.digest(with_replaced=True)
        require_same_module(recipe, digest, self.probe_outputs(recipe.probe))


def require_module(net: Any) -> None:
    """Raise ModelError unless `net` is a `torch.nn.Module` without uninitialised lazy layers.

    Raises:
        ModelError: `net` is not a module, or has lazy layers.
    """
    if not isinstance(net, torch.nn.Module):
        raise ModelError(f"the model is a {type(net).__name__}, not a torch.nn.Module", code="FL-MODEL-SHAPE")
    if any(map(torch.nn.parameter.is_lazy, net.parameters())):
        raise ModelError(
            "the module has lazy layers, whose weights do not exist yet",
            code="FL-MODEL-SHAPE",
            remedy="Call the module once with a batch before you pass it.",
        )


def _accepts(net: Any, /, *inputs: Any, **named: Any) -> bool:
    """Return whether a module's `forward` can be called with these arguments."""
    try:
        inspect.signature(net.forward).bind(*inputs, **named)
    except TypeError:
        return False
    return True


def _precision(net: Any) -> Any:
    """Return `torch.float64` if all of a PyTorch module's parameters have that type, and otherwise `torch.float32`."""
    return torch.float64 if {part.dtype for part in net.parameters()} == {torch.float64} else torch.float32


def trained_patterns(net: Any) -> tuple[str, ...]:
    """Return glob patterns for the names of a PyTorch module's trainable parameters, to store in a task as `trained`.

    The result is empty if the default applies: all parameters are trained, or only the LoRA adapters are. A module that
    is wholly frozen also gives an empty result.
    """
    named = dict(unwrapped(net).named_parameters())
    plain = {_own_name(name): part.requires_grad for name, part in named.items() if "lora_" not in name}
    frozen = [name for name, is_trained in plain.items() if not is_trained]
    has_adapters = len(plain) < len(named)
    is_all_frozen = len(frozen) == len(named)  # as in a module that was only used for inference so far
    if is_all_frozen or not (frozen or has_adapters):
        return ()
    patterns = []
    for name in (name for name, is_trained in plain.items() if is_trained):
        prefixes = (name[: place + 1] for place, letter in enumerate(name) if letter == ".")
        whole = (f"{prefix}*" for prefix in prefixes if not any(other.startswith(prefix) for other in frozen))
        patterns.append(next(whole, name))
    return tuple(dict.fromkeys(patterns))


def unwrapped(net: Any) -> Any:
    """Return the PyTorch module inside any `DataParallel`, `torch.compile` or PEFT wrappers."""
    parallel = torch.nn.parallel
    while True:
        if isinstance(net, parallel.DataParallel | parallel.DistributedDataParallel):
            net = net.module
        elif isinstance(getattr(net, "_orig_mod", None), torch.nn.Module):  # of torch.compile
            net = net._orig_mod
        elif type(net).__module__.startswith("peft.") and hasattr(net, "get_base_model"):  # of get_peft_model
            net = net.get_base_model()
        else:
            return net


def outputs_of(answer: Any) -> Any:
    """Return a module's outputs as a tensor: many libraries return an object that has them as `logits`."""
    if isinstance(answer, torch.Tensor):
        return answer
    if hasattr(answer, "logits"):
        return answer.logits
    inner = next(iter(answer.values() if isinstance(answer, Mapping) else answer), None)
    if not isinstance(inner, torch.Tensor):
        raise TypeError(f"the module returns {type(answer).__name__}, not a tensor")
    return inner


def build_module(recipe: Recipe, allow: Collection[str] = ()) -> Any:
    """Build a module with the task's factory and a fixed seed, so that frozen random weights are equal everywhere.

    Args:
        recipe: The task's description of the module.
        allow: Factories that may be imported, besides those that `allowing` names.

    Raises:
        ModelError: The factory is not allowed, or it makes no module.
    """
    recipe.require_allowed(allow)
    with restoring_generators():
        torch.manual_seed(0)
        return recipe.make(allow)


def module_of(architecture: str, model: ModelBlob, net: Any = None) -> Any:
    """Load a committed model's weights into the task's PyTorch module, and return the module in eval mode.

    The module is `net` if given, and is otherwise built by the factory function that the task names. LoRA adapters are
    merged into their layers.

    Raises:
        ModelError: The task's factory is not allowed, or builds a different module from the creator's.
    """
    recipe = Recipe.from_text(architecture)
    module = TaskModule(build_module(recipe) if net is None else net, recipe)
    module.require(recipe, model.layout)
    module.load(model)
    return in_evaluation(with_merged_adapters(module.net))


def with_merged_adapters(net: Any) -> Any:
    """Merge a PyTorch module's LoRA adapters into their layers, in place, and return the module."""
    for prefix, layer in list(net.named_modules()):
        if hasattr(layer, "merge") and hasattr(layer, "get_base_layer"):
            layer.merge()
            plain = layer.get_base_layer()
        elif "original_module" in dict(layer.named_children()) and hasattr(layer, "modules_to_save"):
            plain = next(iter(layer.modules_to_save.values()))
        else:
            continue
        parent, _, name = prefix.rpartition(".")
        setattr(net.get_submodule(parent), name, plain)
    vars(net).pop("peft_config", None)
    return net


def committed_module(task: Task, model: ModelBlob, net: Any = None) -> Any:
    """Return a task's PyTorch module with a committed model's weights and merged adapters, in eval mode."""
    return module_of(task.model.architecture, model, net)


def module_outputs(task: TrainingTask, model: ModelBlob, x: Array, net: Any = None) -> Array:
    """Return a committed model's outputs for features `[n, …]`, float64.

    Args:
        task: The task, whose factory function builds the module unless `net` is given.
        model: The committed weights.
        x: The features.
        net: The module, with these weights.
    """
    module = module_of(task.architecture, model) if net is None else net
    takes_words = Recipe.from_text(task.architecture).probe.high is not None
    features = torch.from_numpy(x.astype(np.int64 if takes_words else np.float32))
    with torch.no_grad():
        outputs = outputs_of(module(features if takes_words else features.to(_precision(module))))
    return np.asarray(outputs.double().numpy())


def describe_torch_model(  # noqa: D417 - Recipe describes the other arguments
    net: Any,
    loss: str,
    shape: tuple[int, ...],
    *,
    below: int | None = None,
    factory: str = "",
    args: Mapping[str, Any] | None = None,
    trained: tuple[str, ...] = (),
    lora: Mapping[str, Any] | None = None,
    classes: tuple[str, ...] = (),
) -> ModelDescription:
    """Describe a PyTorch module for a task: how each organisation builds the same one, and its initial weights.

    Args:
        net: The module. If `lora` is given, adapters are put into it.
        loss: One of `LOSSES`, or `own`.
        shape: Shape of one input.
        below: Exclusive upper bound of integer inputs, such as the vocabulary size; None for float inputs.
        factory: `module:name` of a function that builds the module. Without it, each organisation provides its own.
        classes: Class names, in the order of their numbers. A data set with other classes is rejected.

    Raises:
        ModelError: A task cannot express the module.
    """
    if loss not in (*LOSSES, OWN):
        raise ModelError(
            f"the loss {loss!r} is unknown",
            code="FL-MODEL-OPTION",
            remedy=f"Choose one of {', '.join((*LOSSES, OWN))}.",
        )
    adapted = None if lora is None else dict(lora)
    recipe = Recipe(factory, dict(args or {}), trained, adapted, versions_of(factory), classes=classes)
    recipe.check()
    _require_real_weights(net, recipe)
    module = TaskModule(net, recipe)
    probe = Probe(shape, below)
    answers = module.probe_outputs(probe)
    if not np.isfinite(answers).all():
        raise ModelError("the module returns NaN or infinity", code="FL-MODEL-SHAPE")
    warn_of_logits(loss, answers)
    if loss.endswith("categorical_crossentropy_from_logits") and _are_probabilities(answers):
        warn(
            logger,
            "FL-WARN-LOSS",
            "the module ends in a softmax, and %s applies a second one, which slows learning: remove that layer",
            loss,
        )
    if classes and (not loss.startswith("sparse_") or answers.shape[1] != len(classes)):
        raise ModelError(
            f"there are names of {len(classes)} classes, and the module has {answers.shape[1]} outputs for {loss}",
            code="FL-MODEL-OPTION",
            remedy="`classes` names the outputs of a model with one of the losses whose names begin with sparse_.",
        )
    described = replace(recipe, frozen=module.digest(), probe=replace(probe, answers=probe.sample_outputs(answers)))
    names = [name for name, _ in module.parts()]
    try:
        initial = ModelBlob(Tensors.in_order(zip(names, module.weights(), strict=True)))
    except BlobError as error:
        raise ModelError(f"the weights cannot be sent: {error.message}", code="FL-MODEL-SHAPE") from error
    return ModelDescription(KIND, described.to_text(), loss, initial)


def _require_real_weights(net: Any, recipe: Recipe) -> None:
    """Raise ModelError for a complex parameter that is meant to train, because `TaskModule` would freeze it."""
    require_module(net)
    named = unwrapped(net).named_parameters() if recipe.trained or recipe.lora is None else ()
    for name, part in named:
        if part.is_complex() and part.requires_grad and _matches_trained_patterns(name, recipe):
            raise ModelError(
                f"{name} is complex, and a task that describes its module trains only real weights",
                code="FL-MODEL-SHAPE",
                remedy="Create the task from `fl.weights_of(module)`, and train with your own `fit`. Or freeze it.",
            )


def _are_probabilities(outputs: Array) -> bool:
    """Return whether outputs are non-negative and sum to 1 along the class axis."""
    return outputs.ndim > 1 and outputs.min() >= 0 and bool(np.allclose(outputs.sum(axis=1), 1, atol=1e-4))


def describe_requested(request: ModelRequest) -> ModelDescription:
    """Build the PyTorch module that a task file names by its factory, and return its description and weights.

    Raises:
        ModelError: The factory is not allowed, or makes no module.
        TaskFileError: A field is missing or not valid.
    """
    fields = request.fields
    for name in ("factory", "loss", *(() if request.terms else ("input",))):
        if name not in fields:
            raise next(iter(fields.values())).error(f"a model of the kind {KIND} needs `{name}`, too")
    shape, below = _requested_input_shape(request)
    trained = tuple(
        name.string(r"[^\s]{1,200}", "a pattern of names") for name in _list_items_or_empty(fields.get("trained"))
    )
    lora = fields["lora"].json() if "lora" in fields else None
    classes = tuple(
        name.string(r"[^\n]{1,200}", "the name of a class") for name in _list_items_or_empty(fields.get("classes"))
    )
    args = fields["args"].json() if "args" in fields else {}
    factory = fields["factory"].string(FACTORY, "a factory such as torchvision.models:resnet18")
    recipe = Recipe(factory, args, trained, lora)
    recipe.require_allowed()
    loss = fields["loss"].string("|".join((*LOSSES, OWN)), f"one of {', '.join((*LOSSES, OWN))}")
    with restoring_generators():
        torch.manual_seed(0)  # adapters draw numbers, too: the same file gives the same task
        return describe_torch_model(
            build_module(recipe),
            loss,
            shape,
            below=below,
            factory=factory,
            args=args,
            trained=trained,
            lora=lora,
            classes=classes,
        )


def _requested_input_shape(request: ModelRequest) -> tuple[tuple[int, ...], int | None]:
    """Return the shape of one input from a task file, and the upper bound of integer inputs (None for floats)."""
    given = request.fields.get("input")
    if given is None:
        assert request.terms is not None
        return (request.terms.schema.width,), None
    if given.is_list:
        return tuple(size.integer(1, MAX_UNITS) for size in given.sequence()), None
    about = given.mapping(("shape", "below"))
    return tuple(size.integer(1, MAX_UNITS) for size in about["shape"].sequence()), about["below"].integer(1, 1 << 31)


def _list_items_or_empty(field: Field | None) -> Iterator[Field]:
    return iter(()) if field is None else field.sequence()


def _trained_names(net: Any, recipe: Recipe) -> Iterator[str]:
    """Yield the names of the PyTorch module's parameters that a task trains.

    These are all LoRA adapters, and the parameters that match the patterns in `recipe.trained`. Without patterns, they
    are only the adapters, or all floating-point parameters if there are no adapters. Raise ModelError if a pattern
    matches nothing.
    """
    names = [name for name, part in net.named_parameters() if part.is_floating_point()]
    adapted = [name for name in names if "lora_" in name]
    others = [] if adapted and not recipe.trained else [name for name in names if name not in adapted]
    plain = [_own_name(name) for name in names if name not in adapted]
    for pattern in recipe.trained:
        if not any(fnmatchcase(name, pattern) for name in plain):
            known = ", ".join(plain[-4:])
            raise ModelError(
                f"the module has no parameter {pattern!r}",
                code="FL-MODEL-OPTION",
                remedy=f"`trained` has patterns of names; its last ones are {known}.",
            )
    yield from adapted
    yield from (name for name in others if _matches_trained_patterns(name, recipe))


def _matches_trained_patterns(name: str, recipe: Recipe) -> bool:
    return any(fnmatchcase(_own_name(name), pattern) for pattern in recipe.trained or ("*",))


def _own_name(name: str) -> str:
    """Return a PyTorch parameter's name without the `base_layer.` that PEFT inserts when it adds a LoRA adapter."""
    return name.replace("base_layer.", "")


def _join_dotted_name(prefix: str, name: str) -> str:
    return f"{prefix}.{name}" if prefix else name


def _running_statistic_names(layer: Any) -> tuple[str, ...]:
    """Return the names of a layer's running mean and variance, as in BatchNorm; empty if it has none."""
    return _STATISTICS if all(getattr(layer, name, None) is not None for name in _STATISTICS) else ()


def _fixed_weight(name: str, shape: tuple[int, ...], place: int) -> Array:
    """Return reproducible test values for a PyTorch tensor, of realistic magnitude, for comparing modules' outputs."""
    numbers = fixed_numbers(shape, place)
    if len(shape) > 1:
        return np.asarray(numbers * (6.0 / max(1, prod(shape[1:]))) ** 0.5, np.float32)
    return np.asarray(numbers / 10 + (0 if name.endswith(("bias", "running_mean")) else 1), np.float32)
