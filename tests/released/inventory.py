"""List what a program may use: names and signatures in Python, commands and options, functions of the contract.

README.md beside this file says how it is run with a released version. A test runs it with the present one and compares.
"""

from __future__ import annotations

import dataclasses
import enum
import importlib
import importlib.util
import inspect
import json
import pkgutil
import re
import sys
import typing
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import click

# those that the version has
PACKAGES = tuple(filter(importlib.util.find_spec, ("fabric_fl", "fabric_ccaas", "fl_chaincode", "hlf")))
DOCUMENTED = re.compile(
    r"^\s*from ((?:fabric_fl|fabric_ccaas|fl_chaincode|hlf)\b[\w.]*) import ([\w, ]+)", re.MULTILINE
)
# What the manual offers to plug-ins in its text, without an import statement.
OFFERED = (
    ("fabric_fl.learning.registry", "Kind"),
    ("fabric_fl.learning", "AnalysisHooks"),
    ("fabric_fl.analyses.encoding", "steps"),
    ("fabric_fl.analyses.encoding", "from_steps"),
)


def python(root: Path) -> dict[str, dict]:
    """Return every released object by the path under which it is imported."""
    names = {*documented(root), *listed(), *OFFERED}
    things: dict[str, dict] = {}
    mentioned: dict[type, None] = {}
    for module, name in sorted(names):
        thing = getattr(importlib.import_module(module), name)
        things[f"{module}:{name}"] = described(thing, mentioned)
    known = {id(getattr(importlib.import_module(module), name)) for module, name in names}
    todo = [kind for kind in mentioned if id(kind) not in known]
    while todo:  # types that a released function takes or returns are released with it
        kind = todo.pop()
        known.add(id(kind))
        further: dict[type, None] = {}
        things[f"{kind.__module__}:{kind.__qualname__}"] = described(kind, further)
        todo += [name for name in further if id(name) not in known and name not in todo]
    return dict(sorted(things.items()))


def documented(root: Path) -> Iterator[tuple[str, str]]:
    """Yield what README, docs, examples and demo import."""
    files = [root / "README.md", *(root / "docs").rglob("*.md"), *(root / "examples").rglob("*.py")]
    for file in [*files, *(root / "demo").glob("*.py")]:  # Up to 0.8.0, the demo was not among the examples.
        for module, names in DOCUMENTED.findall(file.read_text()):
            yield from ((module, name.split(" as ")[0].strip()) for name in names.split(",") if name.strip())


def listed() -> Iterator[tuple[str, str]]:
    """Yield what each module lists in ``__all__``, where the library that the module is for is installed."""
    for name in modules():
        yield from ((name, exported) for exported in getattr(imported(name), "__all__", ()))


def modules() -> Iterator[str]:
    """Yield the path of every module that can be imported."""
    for package in map(importlib.import_module, PACKAGES):
        yield package.__name__
        walked = pkgutil.walk_packages(package.__path__, package.__name__ + ".")
        yield from (module.name for module in walked if not module.name.endswith("__main__"))


def imported(name: str) -> ModuleType | None:
    """Import one of our modules; return None where a library of others is missing."""
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if error.name is None or error.name.partition(".")[0] in PACKAGES:
            raise
        sys.stderr.write(f"passed over {name}: {error.name} is not installed\n")
        return None


def described(thing: object, mentioned: dict[type, None]) -> dict:
    if inspect.ismodule(thing):
        return {"kind": "module"}
    if isinstance(thing, type):
        return described_class(thing, mentioned)
    if callable(thing):
        return {"kind": "function", "parameters": parameters(thing, mentioned)}
    return {"kind": "value"}


def described_class(kind: type, mentioned: dict[type, None]) -> dict:
    if issubclass(kind, enum.Enum):
        return {"kind": "class", "members": {name: {"kind": "value"} for name in sorted(kind.__members__)}}
    members: dict[str, dict] = {}
    fields = {field.name for field in dataclasses.fields(kind)} if dataclasses.is_dataclass(kind) else set()
    for name in sorted(fields | {field for field in dir(kind) if not field.startswith("_")}):
        member = inspect.getattr_static(kind, name, None)
        if isinstance(member, staticmethod | classmethod):
            members[name] = {"kind": "function", "parameters": parameters(getattr(kind, name), mentioned)}
        elif inspect.isfunction(member):
            members[name] = {"kind": "function", "parameters": parameters(member, mentioned)[1:]}
        else:
            members[name] = {"kind": "value"}
    bases = sorted(f"{base.__module__}:{base.__qualname__}" for base in kind.__mro__[1:] if ours(base))
    made = {"parameters": parameters(kind, mentioned)} if ours(kind) and not typing.is_typeddict(kind) else {}
    return {"kind": "class", **made, "members": members, "bases": bases}


def parameters(function: object, mentioned: dict[type, None]) -> list[dict]:
    if typing.get_origin(function):  # Only some versions of Python 3.11 give an alias of a type a signature.
        return []
    try:
        signature = inspect.signature(function)
    except (TypeError, ValueError):
        return []
    target = function.__init__ if isinstance(function, type) else function
    try:
        hints = typing.get_type_hints(target)
    except (NameError, TypeError, AttributeError):
        hints = {}
    for hint in hints.values():
        note(hint, mentioned)
    return [
        {"name": name, "kind": parameter.kind.name, "optional": parameter.default is not parameter.empty}
        for name, parameter in signature.parameters.items()
    ]


def note(hint: object, mentioned: dict[type, None]) -> None:
    if isinstance(hint, type) and ours(hint):
        mentioned[hint] = None
    for inner in typing.get_args(hint):
        note(inner, mentioned)


def ours(kind: type) -> bool:
    return kind.__module__.partition(".")[0] in PACKAGES


def commands() -> dict[str, dict]:
    """Return every command of the command line with its arguments and options."""
    from fabric_fl.cli import main

    commands: dict[str, dict] = {}

    def walk(command: click.Command, path: str) -> None:
        commands[path] = {
            param.name: {
                "spellings": sorted([*param.opts, *param.secondary_opts]),
                "option": isinstance(param, click.Option),
                "required": param.required,
                "many": param.multiple if isinstance(param, click.Option) else param.nargs == -1,
                "flag": isinstance(param, click.Option) and param.is_flag,
                "choices": sorted(map(str, getattr(param.type, "choices", ()))),
            }
            for param in command.params
        }
        if isinstance(command, click.Group):
            context = click.Context(command)
            for name in (*command.list_commands(context), *getattr(command, "aliases", ())):
                walk(command.get_command(context, name), f"{path} {name}")

    walk(main, "fabric-fl")
    return commands


def contract() -> dict[str, dict]:
    """Return every function of the contract with its arguments."""
    from fl_chaincode.functions import FUNCTIONS

    return {
        name: {"arguments": list(entry.arguments), "optional": getattr(entry, "optional", 0)}
        for name, entry in FUNCTIONS.items()
    }


def inventory(root: Path) -> dict[str, dict]:
    return {"python": python(root), "commands": commands(), "contract": contract()}


if __name__ == "__main__":
    released = inventory(Path(sys.argv[1]) if len(sys.argv) > 1 else Path(__file__).parents[2])
    parts = (
        f'"{part}": {{\n'
        + ",\n".join(f" {json.dumps(name)}: {json.dumps(thing)}" for name, thing in things.items())
        + "\n}"
        for part, things in released.items()
    )
    sys.stdout.write("{" + ",\n".join(parts) + "}\n")
