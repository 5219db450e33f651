"""A Flower App's settings and its two components: from its folder, or as objects that a script has built."""

from __future__ import annotations

import hashlib
import logging
import re
import sys
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial, reduce
from importlib import import_module, invalidate_caches
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any, Self, TypeAlias

from fabric_fl.extras import install_command, requirements
from fabric_fl.flower.errors import FlowerAppError
from fabric_fl.learning.task_config import Scalar
from fabric_fl.notices import warn

logger = logging.getLogger(__name__)

PAIR = "Pass the app's folder, or a pair such as `(ServerApp(server_fn=server_fn), ClientApp(client_fn))`."
"""The remedy for an app that is given in another form."""
_SETTING = re.compile(r"""\s*([^\s=]+)\s*=\s*('[^']*'|"(?:[^"\\]|\\.)*"|\S+)\s*""")


@dataclass(frozen=True)
class Project:
    """A Flower App on this computer.

    Attributes:
        folder: The folder with its pyproject.toml.
        server, client: Its ServerApp and its ClientApp, each as ``module:name``.
        config: The defaults of its run config, with nested names joined by dots.
        requirements: Its dependencies, as pip takes them.
        nodes: How many nodes its own simulation has; None if it does not say.
    """

    folder: Path
    server: str
    client: str
    config: Mapping[str, Scalar]
    requirements: tuple[str, ...]
    nodes: int | None

    @classmethod
    def read(cls, folder: str | Path) -> Self:
        """Read the app in a folder, without importing it.

        Raises:
            FlowerAppError: The folder has no pyproject.toml that names a ServerApp and a ClientApp.
        """
        file = Path(folder) / "pyproject.toml"
        remedy = "Pass the folder that you would give to `flwr run`. `fabric-fl new FOLDER --with flower` writes one."
        table = _read_toml(file, remedy)
        flower = flattened(table.get("tool", {}).get("flwr", {}))
        components = [flower.get(f"app.components.{part}") for part in ("serverapp", "clientapp")]
        if not all(isinstance(component, str) and ":" in component for component in components):
            message = f"{file} does not name a `serverapp` and a `clientapp` under [tool.flwr.app.components]"
            raise FlowerAppError(message, remedy=remedy)
        config = flattened(table["tool"]["flwr"]["app"].get("config", {}))
        nodes = flower.get(f"federations.{flower.get('federations.default')}.options.num-supernodes")
        requirements = tuple(table.get("project", {}).get("dependencies", ()))
        return cls(file.parent.resolve(), str(components[0]), str(components[1]), config, requirements, nodes)

    def digest(self) -> str:
        """Return a short digest of the Python files in the components' packages, whatever their line endings."""
        tops = {re.split("[.:]", component)[0] for component in (self.server, self.client)}
        files = {
            file for top in tops for pattern in (f"{top}.py", f"{top}/**/*.py") for file in self.folder.glob(pattern)
        }
        known = hashlib.sha256()
        for name, file in sorted((file.relative_to(self.folder).as_posix(), file) for file in files):
            known.update(name.encode() + hashlib.sha256(file.read_bytes().replace(b"\r\n", b"\n")).digest())
        return known.hexdigest()[:16]

    @contextmanager
    def importable(self) -> Iterator[None]:
        """Let a block import the app's modules. They are forgotten afterwards, as another app may use their names."""
        sys.path.insert(0, str(self.folder))
        invalidate_caches()
        before = set(sys.modules)
        try:
            yield
        finally:
            sys.path.remove(str(self.folder))
            for name in sys.modules.keys() - before:
                top = self.folder / name.partition(".")[0]
                if top.is_dir() or top.with_suffix(".py").exists():
                    del sys.modules[name]

    def load_server(self) -> Any:
        """Import and return the ServerApp."""
        return self._load(self.server)

    def load_client(self) -> Any:
        """Import and return the ClientApp."""
        return self._load(self.client)

    def _load(self, component: str) -> Any:
        """Import and return the app's `server` or `client`.

        Raises:
            FlowerAppError: The component, or a package that it imports, is missing.
        """
        module, _, name = component.partition(":")
        try:
            loaded = import_module(module)
        except ModuleNotFoundError as error:
            remedy = f"Check [tool.flwr.app.components], and install the app's dependencies: pip install {self.folder}"
            raise FlowerAppError(f"the app's {module} cannot be imported: {error}", remedy=remedy) from error
        try:
            return reduce(getattr, name.split("."), loaded)
        except AttributeError:
            remedy = "Correct [tool.flwr.app.components] in the app's pyproject.toml."
            raise FlowerAppError(f"the app's module {module} has no {name}", remedy=remedy) from None


@dataclass(frozen=True)
class BuiltApp:
    """A Flower App whose components a script has built. It has the methods of a `Project`.

    Attributes:
        load_server, load_client: Return its ServerApp and its ClientApp. Only the latter goes to other processes.
        config: Its run config.
    """

    load_server: Callable[[], Any]
    load_client: Callable[[], Any]
    config: Mapping[str, Scalar]
    requirements: tuple[str, ...] = ()
    nodes: int | None = None

    @classmethod
    def of(cls, components: object, config: Mapping[str, Scalar]) -> Self:
        """Return the app of a ServerApp and a ClientApp.

        Raises:
            FlowerAppError: The components are not a pair.
        """
        if not isinstance(components, tuple | list) or len(components) != 2:
            raise FlowerAppError(f"the app is a {type(components).__name__}, not a pair of objects", remedy=PAIR)
        return cls(partial(_given, components[0]), partial(_given, components[1]), config)

    def digest(self) -> str:
        """Return a short digest of the files that define the components' functions."""
        from fabric_fl.flower.app_objects import source_digest  # It imports numpy.

        return source_digest(self.load_server(), self.load_client())

    def importable(self) -> AbstractContextManager[None]:
        """Return a block that changes nothing, because the script has imported what the app needs."""
        return nullcontext()


App: TypeAlias = Project | BuiltApp


def _given(component: Any) -> Any:
    return component


def require_flower(needed: Sequence[str]) -> None:
    """Raise FlowerAppError unless a supported flwr is installed; warn if the app asks for another version."""
    remedy = f"Install one: {install_command('flower')}"
    try:
        installed = version("flwr")
    except PackageNotFoundError:
        remedy += ". It needs an environment without TensorFlow Federated."
        raise FlowerAppError("Flower is not installed", code="FL-FLOWER-VERSION", remedy=remedy) from None
    from packaging.requirements import Requirement

    ours, theirs = (
        [Requirement(line).specifier for line in lines if re.match(r"flwr\s*($|[\[<>=!~;(])", line)]
        for lines in (requirements("flower"), needed)
    )
    for supported in ours:
        if not supported.contains(installed, prereleases=True):
            message = f"flwr {installed} is installed, and fabric-fl works with flwr{supported}"
            raise FlowerAppError(message, code="FL-FLOWER-VERSION", remedy=remedy)
        for pinned in (each for each in theirs if not each.contains(installed, prereleases=True)):
            warn(
                logger,
                "FL-WARN-FLOWER-VERSION",
                "the app asks for flwr%s, but runs with %s. Beside fabric-fl, flwr%s can be installed; if the app "
                "fails, choose one of these in its pyproject.toml",
                pinned,
                installed,
                supported,
            )


def parse_settings(text: str) -> dict[str, Any]:
    """Return settings as `flwr run` takes them: pairs such as ``lr=0.1 name='x'``, or the path of a TOML file.

    Raises:
        FlowerAppError: The text has neither form.
    """
    remedy = "Write pairs such as \"lr=0.1 augment=true path='/data'\", with each text in quotes, or name a .toml file."
    if text.endswith(".toml") and "=" not in text:
        return _read_toml(Path(text).expanduser(), remedy)
    try:
        if _SETTING.sub("", text).strip():
            raise ValueError("a name or a value is missing")  # noqa: TRY301 - It is reported like TOML's errors.
        return tomllib.loads("\n".join(f"{name} = {value}" for name, value in _SETTING.findall(text)))
    except ValueError as error:
        message = f"the settings {text!r} cannot be read: {error}"
        raise FlowerAppError(message, code="FL-FLOWER-CONFIG", remedy=remedy) from error


def flattened(table: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    """Return nested tables as one, whose names are joined by dots, as in Flower's run config."""
    flat: dict[str, Any] = {}
    for name, value in table.items():
        flat |= flattened(value, f"{prefix}{name}.") if isinstance(value, Mapping) else {prefix + name: value}
    return flat


def _read_toml(file: Path, remedy: str) -> dict[str, Any]:
    try:
        return tomllib.loads(file.read_text(encoding="utf-8-sig"))
    except (OSError, ValueError) as error:
        raise FlowerAppError(f"{file} cannot be read: {getattr(error, 'strerror', error)}", remedy=remedy) from error
