"""The JSON description of a task's PyTorch module, and the check that each organisation's module matches it.

A task names a factory, which is code in some package. It is imported only if the organisation has allowed exactly that
name: permissions never come from a task. Alternatively, the organisation provides its own module. Either way, the
module is compared with the creator's: names, shapes, frozen weights, and outputs for fixed inputs.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, field
from importlib import import_module
from importlib.metadata import Distribution, PackageNotFoundError, distributions, version
from typing import Any, Self

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.fingerprint import OUTPUT_TOLERANCE, Probe
from fabric_fl.learning.import_allowlist import allowed_factories

OWN = "own"
"""The loss of a task whose trainers all compute their own."""

FACTORY = r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)*:[A-Za-z_]\w*"
"""A factory is a module's top-level name. That rules out methods such as `from_pretrained`, which may run hub code."""

_WORD = re.compile(r"[A-Za-z0-9_-]{1,64}")
_LAYERS = re.compile(r"[A-Za-z0-9_.-]{1,200}")
_LORA: Mapping[str, tuple[type, ...]] = {
    "r": (int,),
    "target_modules": (list, tuple, str),
    "lora_alpha": (int, float),
    "lora_dropout": (int, float),
    "use_rslora": (bool,),
}
_ADAPTERS = (
    "Write them as in `lora: {r: 8, target_modules: [q_proj]}`. For PEFT's `modules_to_save`, name these layers in "
    '`trained`, as in `trained: ["classifier.*"]`.'
)


@dataclass(frozen=True)
class Recipe:
    """The description of a task's PyTorch module: how each organisation builds it and checks that it is the same.

    Attributes:
        factory: `module:name` of the function that builds the module; "" if each organisation provides its own.
        args: The factory's keyword arguments.
        trained: Patterns of the names of trained parameters; empty for all.
        lora: Options of the LoRA adapters; None if there are none.
        versions: Versions of the packages with which the creator built the module.
        frozen: SHA-256 of the weights that are not trained.
        probe: The module's fingerprint: its outputs for fixed inputs.
        classes: Class names, in the order of their numbers; empty if the task has none.
    """

    factory: str
    args: Mapping[str, Any] = field(default_factory=dict)
    trained: tuple[str, ...] = ()
    lora: Mapping[str, Any] | None = None
    versions: Mapping[str, str] = field(default_factory=dict)
    frozen: str = ""
    probe: Probe = field(default_factory=lambda: Probe(()))
    classes: tuple[str, ...] = ()

    def to_text(self) -> str:
        """Return this description of a PyTorch module as the JSON that a task stores in its `architecture` field."""
        fields = asdict(self)
        if not self.classes:
            del fields["classes"]  # Stored tasks omit it, and a repeated call must match them.
        return json.dumps(fields, sort_keys=True, separators=(",", ":"))

    @classmethod
    def from_text(cls, text: str) -> Self:
        """Parse and validate the JSON that describes a task's PyTorch module; another organisation may have written it.

        Raises:
            ModelError: The text is invalid (FL-MODEL-SHAPE), or an argument for the function that builds the module
                could be a path or URL (FL-MODEL-UNSAFE).
        """
        try:
            fields = json.loads(text)
            probe = fields.pop("probe")
            probe = Probe(_parse_input_shape(probe["shape"]), probe["high"], tuple(map(float, probe["answers"])))
            versions = {
                name: number for name, number in fields["versions"].items() if _is_valid_package_version(name, number)
            }
            trained, classes = (tuple(map(str, fields.get(name, ()))) for name in ("trained", "classes"))
            read = {"trained": trained, "classes": classes, "versions": versions, "probe": probe}
            recipe = cls(**fields | read)
        except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
            raise ModelError(
                f"the architecture does not describe a PyTorch module: {error}", code="FL-MODEL-SHAPE"
            ) from error
        recipe.check()
        return recipe

    def check(self) -> None:
        """Validate the factory's name, its arguments and the LoRA options, rejecting possible paths and URLs.

        Raises:
            ModelError: The factory, an argument or an adapter option is not allowed.
        """
        if not isinstance(self.factory, str) or (self.factory and re.fullmatch(FACTORY, self.factory) is None):
            raise ModelError(
                f"the model's factory {str(self.factory)[:80]!r} is not one name in a module",
                code="FL-MODEL-UNSAFE",
            )
        if not isinstance(self.args, Mapping):
            raise ModelError("the factory's arguments have no names", code="FL-MODEL-UNSAFE")
        _require_plain(self.args)
        if self.lora is not None:
            _require_valid_lora_options(self.lora)

    def require_allowed(self, allow: Collection[str] = ()) -> None:
        """Raise ModelError unless the organisation has allowed importing the function that builds the module.

        Args:
            allow: Full names (`module:function`) of functions that may be imported, in addition to those allowed by an
                enclosing `with allowing(…)`.

        Raises:
            ModelError: The function is not allowed (FL-MODEL-UNSAFE), or the task names none.
        """
        self.check()
        if not self.factory:
            raise ModelError(
                "in this task, each organisation provides its own module",
                code="FL-MODEL-OPTION",
                remedy="Take part from a program: TorchTrainer(…, model=…).",
            )
        if self.factory not in allowed_factories(allow):
            raise ModelError(
                f"the task's model is made by {self.factory}, code that is not allowed here, so it was not imported",
                code="FL-MODEL-UNSAFE",
                remedy="Ask the task's creator what it is and which package has it. Allow it only if you trust that "
                "code with your data (`fabric-fl docs models` says how), or pass your own module.",
            )

    def make(self, allow: Collection[str] = ()) -> Any:
        """Import the function that builds the PyTorch module, if the organisation has allowed it, and call it.

        Args:
            allow: Full names of factory functions that may be imported; see `require_allowed`.

        Raises:
            ModelError: The function is not allowed (FL-MODEL-UNSAFE), or does not return a module.
        """
        self.require_allowed(allow)
        module, _, name = self.factory.partition(":")
        try:
            return getattr(import_module(module), name)(**self.args)
        except ModuleNotFoundError as error:
            raise ModelError(
                f"the package of {self.factory} is not installed here: {error}",
                code="FL-MODEL-SHAPE",
                remedy="Install that package, or name its folder in PYTHONPATH.",
            ) from error
        except Exception as error:  # whatever the factory raises
            raise ModelError(
                f"{self.factory} did not build a module: {type(error).__name__}: {error}",
                code="FL-MODEL-SHAPE",
                remedy=f"Check the arguments and the package's version. The creator had {_as_text(self.versions)}.",
            ) from error


def versions_of(factory: str) -> dict[str, str]:
    """Return the installed versions of PyTorch and of the package with the function `factory`, by package name."""
    module = factory.partition(":")[0].partition(".")[0]
    names = {"torch", *(package.name for package in distributions() if module and _provides(package, module))}
    versions = {}
    for name in sorted(names):
        try:
            versions[name] = version(name)
        except PackageNotFoundError:
            continue
    return versions


def _provides(package: Distribution, module: str) -> bool:
    # Python's `packages_distributions` would take a second, because it checks that each installed file exists.
    if declared := (package.read_text("top_level.txt") or "").split():
        return module in declared
    files = f"\n{package.read_text('RECORD') or ''}"
    return f"\n{module}/" in files or f"\n{module}." in files


def require_same_module(recipe: Recipe, frozen: str, outputs: Array) -> None:
    """Raise ModelError if a PyTorch module's frozen weights or test outputs differ from the task creator's.

    Raises:
        ModelError: The module's frozen weights or outputs differ (FL-MODEL-SHAPE).
    """
    remedy = f"Use the creator's module and pretrained weights. They were made with {_as_text(recipe.versions)}."
    if frozen != recipe.frozen:
        raise ModelError("the module's frozen weights are not those of the task", code="FL-MODEL-SHAPE", remedy=remedy)
    distance = recipe.probe.distance(outputs)
    if distance > OUTPUT_TOLERANCE:
        message = f"the module has the task's weights, but its outputs differ by {100 * distance:.2g}%"
        raise ModelError(message, code="FL-MODEL-SHAPE", remedy=remedy)


def _parse_input_shape(shape: Any) -> tuple[int, ...]:
    if not isinstance(shape, list) or not all(type(size) is int and 1 <= size <= 1 << 20 for size in shape):
        raise ValueError(f"its input has the shape {str(shape)[:80]}")
    if np.prod(shape, dtype=np.float64) > 1 << 28:
        raise ValueError(f"its input is too large: {shape}")
    return tuple(shape)


def _require_plain(value: Any) -> None:
    """Raise ModelError if an argument for the function that builds a task's model could be a path or a URL.

    Some such functions would load it. Every string, at any depth, must be a short word of letters, digits, _ and -.
    """
    if isinstance(value, Mapping):
        for name, inner in value.items():
            _require_plain(str(name))
            _require_plain(inner)
    elif isinstance(value, list | tuple):
        for inner in value:
            _require_plain(inner)
    elif isinstance(value, str) and _WORD.fullmatch(value) is None:
        raise ModelError(
            f"an argument of the model's factory could be a path or a URL: {value[:80]!r}",
            code="FL-MODEL-UNSAFE",
            remedy="Arguments are numbers, and words of letters, digits, _ and -. "
            "For other arguments, write a factory in a package that all organisations install.",
        )


def _require_valid_lora_options(lora: Any) -> None:
    """Raise ModelError unless a task's LoRA options have `r` and `target_modules`, and only known keys and types."""
    if not isinstance(lora, Mapping) or not {"r", "target_modules"} <= set(lora) <= set(_LORA):
        raise ModelError(
            "adapters take r and target_modules, and may take lora_alpha, lora_dropout and use_rslora",
            code="FL-MODEL-OPTION",
            remedy=_ADAPTERS,
        )
    for name, value in lora.items():
        if type(value) not in _LORA[name] or (isinstance(value, str) and value != "all-linear"):
            raise ModelError(
                f"the adapters' {name} is not valid: {str(value)[:80]!r}", code="FL-MODEL-OPTION", remedy=_ADAPTERS
            )
    layers = () if isinstance(lora["target_modules"], str) else lora["target_modules"]
    if not all(isinstance(layer, str) and _LAYERS.fullmatch(layer) for layer in layers):
        raise ModelError("target_modules are names of layers, such as q_proj", code="FL-MODEL-OPTION", remedy=_ADAPTERS)


def _is_valid_package_version(name: Any, number: Any) -> bool:
    return all(isinstance(text, str) and re.fullmatch(r"[A-Za-z0-9_.+-]{1,40}", text) for text in (name, number))


def _as_text(versions: Mapping[str, str]) -> str:
    return ", ".join(f"{name} {number}" for name, number in versions.items()) or "versions that the task does not name"
